// Command client calls a function on a server that stands in for a node.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

func main() {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, _ := io.ReadAll(r.Body)
		w.Header().Set(wire.HeaderRequestID, r.Header.Get(wire.HeaderRequestID))
		w.Header().Set(wire.HeaderStart, "warm")
		fmt.Fprintf(w, "Hello, %s!", name)
	}))
	defer node.Close()

	cfg := client.DefaultConfig()
	cfg.Addresses = []string{node.URL}
	c, err := client.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	reply, err := c.Invoke(context.Background(), &client.Call{Function: "hello", Body: []byte("quail")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(reply.Body))
}
