package httpserver

import (
	"bufio"
	"bytes"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/internal/budget"
)

// fastRequest is the request at the start of a connection's buffer. Clients tend to
// repeat the same header, so handlers get the same [http.Request] until it changes.
type fastRequest struct {
	head  []byte // the raw request line and header
	http  *http.Request
	body  fastBody
	share budget.Share // pays until the request is authenticated
}

type fastBody struct{ bytes.Reader }

func (*fastBody) Close() error { return nil }

// parse returns the length of the first request in b, 0 if its header is incomplete, or
// errSlowPath.
func (q *fastRequest) parse(c *fastConn, b []byte) (int, error) {
	if q.http != nil && bytes.HasPrefix(b, q.head) && c.s.handler.Fast(q.http) {
		return len(q.head) + int(q.http.ContentLength), nil
	}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		if len(b) > 0 && (b[0] < 'A' || b[0] > 'Z') {
			return 0, errSlowPath // not a method
		}
		return 0, nil
	}
	head := b[:end+4]
	if len(head) > c.s.cfg.MaxHeader || headerCost(len(head), bytes.Count(head, []byte("\n"))) > freeHeader || !plainHead(head) {
		return 0, errSlowPath
	}
	lines, _ := c.s.readers.Get().(*bufio.Reader)
	if lines == nil {
		lines = bufio.NewReader(nil)
	}
	q.body.Reset(head)
	lines.Reset(&q.body)
	r, err := http.ReadRequest(lines)
	lines.Reset(nil)
	c.s.readers.Put(lines)
	if err != nil || !smallAndPlain(r) {
		return 0, errSlowPath // net/http produces the error response
	}
	r.RemoteAddr = c.remoteAddr
	r.TLS = c.tls
	if r.ContentLength > 0 {
		r.Body = &q.body
	}
	r = c.s.cfg.Proxies.Resolve(r.WithContext(c.ctx))
	if !c.s.handler.Fast(r) {
		return 0, errSlowPath
	}
	q.http = r
	q.head = append(q.head[:0], head...)
	q.share = c.conn.shareOf(r)
	return len(head) + int(r.ContentLength), nil
}

// smallAndPlain reports whether a request is small and uses no special HTTP features.
func smallAndPlain(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
	default:
		return false
	}
	keepsAlive := r.ProtoMajor == 1 && r.ProtoMinor == 1 && !r.Close
	smallBody := 0 <= r.ContentLength && r.ContentLength <= maxFastRequest && len(r.TransferEncoding) == 0
	if !keepsAlive || !smallBody || !strings.HasPrefix(r.RequestURI, "/") {
		return false
	}
	for name, values := range r.Header {
		switch name {
		case "Expect", "Upgrade", "Trailer", "Te":
			return false
		case "Connection":
			if len(values) > 1 || !strings.EqualFold(values[0], "keep-alive") {
				return false
			}
		}
	}
	return true
}

// plainHead reports whether a header has exactly one Host and no characters that
// servers and proxies interpret differently. [http.ReadRequest] accepts some that
// http.Server rejects.
func plainHead(head []byte) bool {
	hosts := 0
	for lines := head; len(lines) > 2; {
		end := bytes.IndexByte(lines, '\n')
		complete := end >= 1 && lines[end-1] == '\r'
		if !complete || lines[0] == ' ' || lines[0] == '\t' {
			return false
		}
		line := lines[:end-1]
		name, value, _ := bytes.Cut(line, []byte(":"))
		for _, ch := range line {
			if ch < ' ' && ch != '\t' || ch >= 0x7f {
				return false
			}
		}
		if len(lines) < len(head) && bytes.ContainsFunc(name, unusual) {
			return false
		}
		if bytes.EqualFold(name, []byte("Host")) {
			hosts++
			if bytes.ContainsFunc(bytes.Trim(value, " "), func(ch rune) bool { return unusual(ch) && !strings.ContainsRune(".:[]", ch) }) {
				return false
			}
		}
		lines = lines[end+1:]
	}
	return hosts == 1
}

// unusual reports whether ch is uncommon in a header name, even if the standard allows
// it.
func unusual(ch rune) bool {
	switch {
	case 'a' <= ch && ch <= 'z', 'A' <= ch && ch <= 'Z', '0' <= ch && ch <= '9':
		return false
	}
	return ch != '-' && ch != '_'
}
