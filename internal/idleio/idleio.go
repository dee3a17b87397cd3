// Package idleio limits how long an HTTP request body may stall, without limiting how long
// the whole transfer may take.
package idleio

import (
	"errors"
	"io"
	"net/http"
	"time"
)

// Reader renews the connection's read deadline before each read and clears it at the end of
// the body.
type Reader struct {
	body    io.Reader
	conn    *http.ResponseController
	timeout time.Duration
	err     error
}

// NewReader wraps the body of the request that w responds to.
func NewReader(w http.ResponseWriter, body io.Reader, timeout time.Duration) *Reader {
	return &Reader{body: body, conn: http.NewResponseController(w), timeout: timeout}
}

// Read fails if no data arrives within the timeout.
func (r *Reader) Read(p []byte) (int, error) {
	// Setting a deadline fails only if the writer has none or the connection is closed, and
	// the read reports the latter.
	_ = r.conn.SetReadDeadline(time.Now().Add(r.timeout))
	n, err := r.body.Read(p)
	if errors.Is(err, io.EOF) {
		_ = r.conn.SetReadDeadline(time.Time{})
	} else if err != nil {
		r.err = err
	}
	return n, err
}

// Err returns the last read error other than io.EOF. It lets a handler tell a broken upload
// from a failure of the code that consumed it.
func (r *Reader) Err() error { return r.err }
