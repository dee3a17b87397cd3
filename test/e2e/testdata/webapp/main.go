// Command webapp is a web server that knows nothing about Covey. Its argument is its port.
// The query parameter "do" selects the response, so that tests can vary the path freely.
package main

import (
	"cmp"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/websocket"
)

type server struct {
	id string
}

func main() {
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], &server{id: rand.Text()}))
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	control, h := http.NewResponseController(w), w.Header()
	switch r.URL.Query().Get("do") {
	case "id":
		fmt.Fprint(w, s.id)
	case "env":
		fmt.Println("asked for the environment")
		fmt.Fprint(w, os.Getenv("FUNCTIONS_CUSTOMHANDLER_PORT") == os.Args[1])
	case "login":
		h.Add("Set-Cookie", "session=hunter2; Path=/; HttpOnly")
		h.Add("Set-Cookie", "wide=hunter2; Path=/; Domain=apps.localhost")
		fallthrough
	case "cookies":
		fmt.Fprintf(w, "cookies: [%s]", r.Header.Get("Cookie"))
	case "websocket":
		websocket.Handler(func(c *websocket.Conn) { _, _ = io.Copy(c, c) }).ServeHTTP(w, r)
	case "events":
		h.Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: first\n\n")
		_ = control.Flush()
		<-r.Context().Done()
	case "hang":
		<-r.Context().Done()
	case "freeze":
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		<-r.Context().Done()
	case "session": // like an MCP server
		h.Set("Mcp-Session-Id", cmp.Or(r.Header.Get("Mcp-Session-Id"), "issued"))
		fmt.Fprint(w, s.id, " ", r.Header.Get("Mcp-Session-Id"))
	case "keep":
		fmt.Fprint(w, os.WriteFile("cat.png", []byte("a picture"), 0o600))
	case "save":
		fmt.Fprint(w, os.WriteFile(os.TempDir()+"/notes", []byte("SQLite format 3\x00 and so on"), 0o600))
	case "echo":
		_ = control.EnableFullDuplex()
		_, _ = io.Copy(w, r.Body)
	case "refuse":
		w.WriteHeader(http.StatusForbidden)
	case "drop":
		fmt.Println("dropping")
		panic(http.ErrAbortHandler)
	case "truncate":
		fmt.Fprint(w, "half")
		_ = control.Flush()
		panic(http.ErrAbortHandler)
	case "crash":
		fmt.Println("crashing on", r.Method)
		os.Exit(3)
	default:
		mirror(w, r)
	}
}

// mirror describes the request in the header X-Seen, and sends the response that it asks for.
func mirror(w http.ResponseWriter, r *http.Request) {
	h, sum := w.Header(), crc32.NewIEEE()
	size, _ := io.Copy(sum, r.Body)
	seen, _ := json.Marshal(map[string]any{
		"Line": fmt.Sprintf("%s %+q %s", r.Method, r.RequestURI, r.Host), "Header": r.Header, "Trailer": r.Trailer,
		"Body": fmt.Sprint(r.TransferEncoding, size, sum.Sum32()),
	})
	h.Set("X-Seen", string(seen))
	h.Set("Date", "Tue, 15 Nov 1994 08:12:31 GMT")
	switch do := r.URL.Query().Get("do"); do {
	case "file":
		h.Set("Etag", `"one"`)
		http.ServeContent(w, r, "a.txt", time.Unix(1e9, 0), strings.NewReader(strings.Repeat("0123456789", 40_000)))
	case "untyped":
		h["Content-Type"] = nil
		fmt.Fprint(w, "<html>")
	case "gzip":
		h.Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		fmt.Fprint(z, "compressed")
		_ = z.Close()
	case "trailers":
		h.Set("Trailer", "X-Sum")
		fmt.Fprint(w, "chunked")
		h.Set("X-Sum", "1")
		h.Set(http.TrailerPrefix+"X-Unannounced", "2")
	default:
		h["Set-Cookie"] = []string{"b=2; Path=/", "a=1; Expires=Wed, 21 Oct 2099 07:28:00 GMT"}
		for _, name := range []string{"Location", "Www-Authenticate", "X-Amz-Id", "X-Call-Id", "Server-Timing", "Access-Control-Allow-Origin"} {
			h.Set(name, "/own")
		}
		// A plain call has no query, so it asks for a status with its content type.
		if status, err := strconv.Atoi(do + r.Header.Get("Content-Type")); err == nil {
			w.WriteHeader(status)
		}
		fmt.Fprint(w, "body")
	}
}
