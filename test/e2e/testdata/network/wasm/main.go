// Command wasm makes an HTTPS request from WebAssembly.
package main

import (
	"encoding/json"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	"github.com/covey-dev/covey/plugins/sdk/go/wasmhttp"
)

func main() {
	var in struct{ To string }
	check(json.NewDecoder(os.Stdin).Decode(&in))
	req, err := http.NewRequest(http.MethodPost, "https://"+in.To, strings.NewReader("body"))
	check(err)
	req.Header.Set("Echo", "header")
	resp, err := wasmhttp.Transport().RoundTrip(req)
	check(err)
	if got := resp.Status + " " + resp.Header.Get("Echo"); got != "200 OK POST header body" {
		log.Fatal(got)
	}
	_, err = io.Copy(os.Stdout, resp.Body)
	check(err)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
