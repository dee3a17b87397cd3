package httpserver

import (
	"bytes"
	"net"
	"net/http"
	"sync"
)

// rawHead keeps the start of a connection's current HTTP/1 request as the client sent it, because
// net/http changes the case of header names. It is safe for concurrent use.
type rawHead struct {
	mu   sync.Mutex
	text []byte
}

// add appends bytes that have arrived between requests. It keeps at most maxFastRequest.
func (h *rawHead) add(p []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.text = append(h.text, p[:min(len(p), maxFastRequest-len(h.text))]...)
}

// set replaces the text, which the caller must not change until the next call.
func (h *rawHead) set(text []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.text = text
}

// forgetDrainedBody runs when net/http has read the rest of a request. On a proxy's connection, those
// bytes must not pass for the header of another client.
func forgetDrainedBody(c net.Conn, state http.ConnState) {
	if state == http.StateIdle {
		countedConn(c).head.set(nil)
	}
}

// HeaderSpellings maps the canonical names of r's headers to the client's own spelling. It lacks those
// after the first 16 KiB, and all of HTTP/2 and of pipelined requests. Call it before the handler returns.
func HeaderSpellings(r *http.Request) map[string]string {
	c, ok := r.Context().Value(connKey{}).(*conn)
	if !ok || r.ProtoMajor != 1 {
		return nil
	}
	c.head.mu.Lock()
	defer c.head.mu.Unlock()
	_, fields, _ := bytes.Cut(c.head.text, []byte(" "+r.Proto+"\r\n"))
	spellings := map[string]string{}
	for line := range bytes.Lines(fields) {
		name, _, isField := bytes.Cut(line, []byte(":"))
		if !isField {
			break
		}
		spellings[http.CanonicalHeaderKey(string(name))] = string(name)
	}
	return spellings
}
