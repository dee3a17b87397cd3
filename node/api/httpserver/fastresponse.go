package httpserver

import (
	"net"
	"net/http"
	"strconv"
	"time"
)

// fastResponse is the response writer of a fastConn. It uses chunked encoding unless
// the handler sets Content-Length.
type fastResponse struct {
	conn   net.Conn
	header http.Header
	status int    // 0 until the handler has set it
	out    []byte // buffered output
	// begun is set once the header has been buffered.
	begun, chunked, last, noBody bool
	err                          error // the first write error

	date   []byte // the Date header, cached for one second
	second int64
}

var (
	_ http.ResponseWriter = (*fastResponse)(nil)
	_ http.Flusher        = (*fastResponse)(nil)
)

// flushAt is the number of buffered bytes that triggers a flush.
const flushAt = 32 << 10

// reset prepares for the next response.
func (a *fastResponse) reset() {
	clear(a.header)
	a.status, a.out = 0, a.out[:0]
	a.begun, a.chunked, a.last, a.noBody = false, false, false, false
}

// Header implements [http.ResponseWriter].
func (a *fastResponse) Header() http.Header { return a.header }

// WriteHeader sets the status, once.
func (a *fastResponse) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
	}
}

// SetReadDeadline does nothing: the whole request was read before the handler ran.
func (a *fastResponse) SetReadDeadline(time.Time) error { return nil }

// begin buffers the status line and the header.
func (a *fastResponse) begin() {
	a.begun = true
	a.WriteHeader(http.StatusOK)
	a.out = append(a.out, "HTTP/1.1 "...)
	a.out = strconv.AppendInt(a.out, int64(a.status), 10)
	a.out = append(a.out, ' ')
	a.out = append(a.out, http.StatusText(a.status)...)
	a.out = append(a.out, "\r\n"...)
	now := time.Now()
	if s := now.Unix(); s != a.second {
		a.second = s
		a.date = append(now.UTC().AppendFormat(append(a.date[:0], "Date: "...), http.TimeFormat), "\r\n"...)
	}
	if a.header["Date"] == nil {
		a.out = append(a.out, a.date...)
	}
	a.last = a.header.Get("Connection") == "close"
	a.noBody = a.status == http.StatusNoContent || a.status == http.StatusNotModified
	if _, known := a.header["Content-Length"]; !known && !a.noBody {
		a.chunked = true
		a.out = append(a.out, "Transfer-Encoding: chunked\r\n"...)
	}
	_ = a.header.Write((*appender)(&a.out)) // net/http's encoder prevents header injection
	a.out = append(a.out, "\r\n"...)
}

// appender is an io.Writer that appends to a slice.
type appender []byte

func (a *appender) Write(p []byte) (int, error) {
	*a = append(*a, p...)
	return len(p), nil
}

// WriteString avoids converting each header value to bytes.
func (a *appender) WriteString(s string) (int, error) {
	*a = append(*a, s...)
	return len(s), nil
}

// Write adds to the body.
func (a *fastResponse) Write(p []byte) (int, error) {
	if !a.begun {
		a.begin()
	}
	switch {
	case a.noBody:
		return 0, http.ErrBodyNotAllowed
	case len(p) == 0:
		return 0, a.err
	case a.chunked:
		a.out = strconv.AppendInt(a.out, int64(len(p)), 16)
		a.out = append(a.out, "\r\n"...)
		a.out = append(a.out, p...)
		a.out = append(a.out, "\r\n"...)
	case len(p) >= flushAt:
		a.send()
		if a.err == nil {
			_, a.err = a.conn.Write(p)
		}
	default:
		a.out = append(a.out, p...)
	}
	if len(a.out) >= flushAt {
		a.send()
	}
	return len(p), a.err
}

// Flush sends the buffered output.
func (a *fastResponse) Flush() {
	if !a.begun {
		a.begin()
	}
	a.send()
}

func (a *fastResponse) send() {
	if a.err == nil && len(a.out) > 0 {
		_, a.err = a.conn.Write(a.out)
	}
	a.out = a.out[:0]
}

// finish completes the response. An error means that the connection must close.
func (a *fastResponse) finish() error {
	if !a.begun {
		if a.header["Content-Length"] == nil && a.status != http.StatusNoContent {
			a.header["Content-Length"] = []string{"0"}
		}
		a.begin()
	}
	if a.chunked {
		a.out = append(a.out, "0\r\n\r\n"...)
	}
	a.send()
	if cap(a.out) > 2*flushAt {
		a.out = nil
	}
	if a.last && a.err == nil {
		a.err = net.ErrClosed
	}
	return a.err
}
