package httpserver

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

const (
	// flushAt bounds the buffered output, which the budget does not cover.
	flushAt = 16 << 10
	// maxHeld is how much of a body may wait for its length or type to be determined, as in
	// net/http.
	maxHeld = 2 << 10
)

// fastResponse is the response writer of a fastConn. A client cannot tell it from
// net/http's, which FuzzFastPath checks.
type fastResponse struct {
	conn   *fastConn
	header http.Header
	out    []byte // buffered output
	held   []byte // the start of the body, until the header is complete
	err    error  // the first write error
	framing

	date   []byte // the Date header, cached for one second
	second int64
}

// framing is the state of one response.
type framing struct {
	status   int   // 0 until the handler has set it
	missing  int64 // how much of the stated length is still to come, or -1 without one
	trailers []string
	// complete is set once the whole header has been buffered.
	complete, chunked, sniff, last, noBody bool
}

var (
	_ http.ResponseWriter = (*fastResponse)(nil)
	_ http.Flusher        = (*fastResponse)(nil)
)

// reset prepares for the next response.
func (a *fastResponse) reset() {
	a.out = a.out[:0]
	a.held = a.held[:0]
	a.framing = framing{missing: -1}
}

// Header implements [http.ResponseWriter].
func (a *fastResponse) Header() http.Header { return a.header }

// SetReadDeadline does nothing: the whole request was read before the handler ran.
func (a *fastResponse) SetReadDeadline(time.Time) error { return nil }

// WriteHeader buffers the status line and the handler's header, once.
func (a *fastResponse) WriteHeader(status int) {
	if a.status != 0 || status < http.StatusOK {
		return
	}
	a.noBody = status == http.StatusNoContent || status == http.StatusNotModified
	a.status = status
	a.out = append(a.out, "HTTP/1.1 "...)
	a.out = strconv.AppendInt(a.out, int64(status), 10)
	a.out = append(a.out, ' ')
	a.out = append(a.out, http.StatusText(status)...)
	a.out = append(a.out, "\r\n"...)
	dated := false
	a.sniff = !a.noBody
	a.last = a.conn.closing.Load()
	for name, values := range a.header {
		first := ""
		if len(values) > 0 {
			first = values[0]
		}
		switch name {
		case "Date":
			dated = true
		case "Connection":
			a.last = a.last || first == "close"
			continue
		case "Transfer-Encoding":
			continue
		case "Content-Length":
			n, err := strconv.ParseUint(first, 10, 63)
			if err != nil || a.noBody {
				continue
			}
			a.missing = int64(n)
			values = values[:1]
		case "Content-Type":
			a.sniff = false
			if status == http.StatusNotModified {
				continue
			}
		case "Content-Encoding":
			a.sniff = a.sniff && first == ""
		case "Trailer":
			a.trailers = values
		}
		a.field(name, values...)
	}
	if a.last {
		a.field("Connection", "close")
	}
	if !dated {
		now := time.Now()
		if s := now.Unix(); s != a.second {
			a.second = s
			a.date = append(now.UTC().AppendFormat(append(a.date[:0], "Date: "...), http.TimeFormat), "\r\n"...)
		}
		a.out = append(a.out, a.date...)
	}
	if a.noBody || !a.sniff && a.missing >= 0 {
		a.completeHeader(false)
	}
}

// field buffers a header field. Like [http.Header.Write], it prevents header injection by
// dropping invalid names and replacing line breaks.
func (a *fastResponse) field(name string, values ...string) {
	if !httpguts.ValidHeaderFieldName(name) {
		return
	}
	for _, value := range values {
		a.out = append(append(a.out, name...), ": "...)
		start := len(a.out)
		a.out = append(a.out, value...)
		for i, ch := range a.out[start:] {
			if ch == '\r' || ch == '\n' {
				a.out[start+i] = ' '
			}
		}
		a.out = append(a.out, "\r\n"...)
	}
}

// completeHeader adds the fields that depend on the body. whole means that all of it is held.
func (a *fastResponse) completeHeader(whole bool) {
	if a.complete {
		return
	}
	a.complete = true
	if a.sniff && len(a.held) > 0 {
		a.field("Content-Type", http.DetectContentType(a.held))
	}
	switch {
	case a.noBody || a.missing >= 0:
	case whole && a.trailers == nil:
		a.field("Content-Length", strconv.Itoa(len(a.held)))
	default:
		a.chunked = true
		a.field("Transfer-Encoding", "chunked")
	}
	a.out = append(a.out, "\r\n"...)
	a.body(a.held)
}

// Write adds to the body.
func (a *fastResponse) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	n := len(p)
	switch {
	case n == 0:
		return 0, a.err
	case a.noBody:
		return 0, http.ErrBodyNotAllowed
	case a.missing >= int64(n):
		a.missing -= int64(n)
	case a.missing >= 0:
		a.last = true
		return 0, http.ErrContentLength
	}
	if !a.complete {
		room := min(maxHeld-len(a.held), n)
		a.held = append(a.held, p[:room]...)
		p = p[room:]
		if len(p) > 0 {
			a.completeHeader(false)
		}
	}
	a.body(p)
	return n, a.err
}

// body frames p, and sends it if it does not fit in the buffer.
func (a *fastResponse) body(p []byte) {
	if len(p) == 0 {
		return
	}
	if a.chunked {
		a.out = append(strconv.AppendInt(a.out, int64(len(p)), 16), "\r\n"...)
	}
	if len(a.out)+len(p) <= flushAt {
		a.out = append(a.out, p...)
	} else {
		a.send()
		if a.err == nil {
			_, a.err = a.conn.stream.Write(p)
		}
	}
	if a.chunked {
		a.out = append(a.out, "\r\n"...)
	}
}

// Flush sends the buffered output.
func (a *fastResponse) Flush() {
	a.WriteHeader(http.StatusOK)
	a.completeHeader(false)
	a.send()
}

func (a *fastResponse) send() {
	if a.err == nil && len(a.out) > 0 {
		_, a.err = a.conn.stream.Write(a.out)
	}
	a.out = a.out[:0]
	if cap(a.out) > 2*flushAt { // after a large header
		a.out = nil
	}
}

// finish completes the response. An error means that the connection must close.
func (a *fastResponse) finish() error {
	a.WriteHeader(http.StatusOK)
	a.completeHeader(true)
	if a.chunked {
		a.out = append(a.out, "0\r\n"...)
		for name, values := range a.header {
			name, undeclared := strings.CutPrefix(name, http.TrailerPrefix)
			if undeclared || httpguts.HeaderValuesContainsToken(a.trailers, name) && httpguts.ValidTrailerHeader(name) {
				a.field(name, values...)
			}
		}
		a.out = append(a.out, "\r\n"...)
	}
	a.send()
	clear(a.header) // an idle connection must not keep a large one
	if a.err == nil && (a.last || a.missing > 0) {
		a.err = net.ErrClosed
	}
	return a.err
}
