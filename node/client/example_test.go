package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// startNode lets the examples run without a cluster. It answers as a node would for a function that greets.
func startNode() *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderRequestID, r.Header.Get(wire.HeaderRequestID))
		var in struct{ Name string }
		if json.NewDecoder(r.Body).Decode(&in) == nil && in.Name != "" {
			fmt.Fprintf(w, `{"greeting":"Hello, %s!"}`, in.Name)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusInternalServerError)
		_ = json.NewEncoder(w).Encode(wire.Problem{
			Status: http.StatusInternalServerError, Code: wire.CodeFunctionError, Resend: wire.ResendNo,
			Error: &wire.FunctionError{Type: "MissingName", Message: "the input has no name"},
		})
	}))
}

// A client with several addresses works as long as one node answers. Here the first is down.
func Example() {
	stopped, running := startNode(), startNode()
	stopped.Close()
	defer running.Close()

	c, err := client.New(client.Config{Addresses: []string{stopped.URL, running.URL}, Token: "the output of covey token print"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	reply, err := c.Invoke(context.Background(), &client.Call{Function: "hello", Body: []byte(`{"name":"quail"}`)})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(reply.Body))
	// Output: {"greeting":"Hello, quail!"}
}

// An error says whether the function has run, and so whether calling it again is safe.
func ExampleClient_Invoke_errors() {
	node := startNode()
	defer node.Close()
	c, err := client.New(client.Config{Addresses: []string{node.URL}, Token: "the output of covey token print"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	_, err = c.Invoke(context.Background(), &client.Call{Function: "hello", Body: []byte(`{}`)})
	var unknown *client.UnknownOutcomeError
	switch {
	case errors.As(err, &unknown):
		fmt.Println("it may have run:", err)
	case errors.Is(err, client.ErrBusy):
		fmt.Println("it did not run, so try again later:", err)
	case errors.Is(err, client.ErrFunction):
		fmt.Println("it ran:", err)
	}
	// Output: it ran: function error: MissingName: the input has no name
}
