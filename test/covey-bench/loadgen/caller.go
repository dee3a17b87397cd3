package loadgen

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"net/textproto"
	"strconv"
	"time"
)

// errStatus is the error for a status other than 200 or 202.
var errStatus = errors.New("unexpected status")

// caller is a connection with one request in flight at a time. It is not safe for
// concurrent use.
type caller struct {
	load    *Load
	conn    net.Conn
	r       *bufio.Reader
	request []byte
	took    []time.Duration
	used    time.Time // when a pool got the connection back
	closing bool      // the server ends the connection after its last response
	errors  int
	first   error
}

func dial(ctx context.Context, l *Load) (*caller, error) {
	d := net.Dialer{Timeout: 10 * time.Second}
	conn, err := d.DialContext(ctx, "tcp", l.Addr)
	if err != nil {
		return nil, err
	}
	if l.TLS != nil {
		conn = tls.Client(conn, l.TLS)
	}
	return &caller{load: l, conn: conn, r: bufio.NewReaderSize(conn, min(4<<10+len(l.Body), 64<<10)), request: render(nil, l, l.Body)}, nil
}

// render appends l's request with the given body to buffer.
func render(buffer []byte, l *Load, body []byte) []byte {
	method := l.Method
	path := l.Path
	if method == "" {
		method = "POST"
	}
	if path == "" {
		path = "/"
	}
	b := bytes.NewBuffer(buffer)
	fmt.Fprintf(b, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", method, path, cmp.Or(l.Host, l.Addr), len(body))
	for _, h := range l.Header {
		b.WriteString(h)
		b.WriteString("\r\n")
	}
	b.WriteString("\r\n")
	b.Write(body)
	return b.Bytes()
}

func (c *caller) close() { _ = c.conn.Close() }

// run sends requests until ctx is done or, if calls is positive, that many have been
// sent. It counts each failure and redials broken connections.
func (c *caller) run(ctx context.Context, calls int) {
	deadline, _ := ctx.Deadline()
	for n := 0; calls == 0 || n < calls; n++ {
		start := time.Now()
		if ctx.Err() != nil || start.After(deadline) {
			return
		}
		// The deadline keeps a hung server from hanging the benchmark.
		if n%64 == 0 {
			_ = c.conn.SetDeadline(deadline.Add(10 * time.Second))
		}
		err := c.call(nil)
		if err == nil {
			c.took = append(c.took, time.Since(start))
			continue
		}
		c.errors++
		if c.first == nil {
			c.first = err
		}
		if !errors.Is(err, errStatus) && !c.redial(ctx) {
			return
		}
	}
}

func (c *caller) redial(ctx context.Context) bool {
	c.close()
	next, err := dial(ctx, c.load)
	if err != nil {
		return false
	}
	c.conn = next.conn
	c.r = next.r
	return true
}

// call sends one request and reads the response, into body unless that is nil.
func (c *caller) call(body *[]byte) error {
	if _, err := c.conn.Write(c.request); err != nil {
		return fmt.Errorf("write request: %w", err)
	}
	status, length, err := c.head()
	if err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	ok := status == 200 || status == 202
	var text []byte
	switch {
	case length == chunkedLength:
		text, err = c.chunks()
		length = len(text)
	case ok && body == nil:
		_, err = c.r.Discard(length)
	default:
		text = make([]byte, length)
		_, err = io.ReadFull(c.r, text)
	}
	if err != nil {
		return fmt.Errorf("read response body: %w", err)
	}
	if !ok {
		return fmt.Errorf("%w %d: %.512s", errStatus, status, text)
	}
	if body != nil {
		*body = text
	}
	if c.load.WantBody >= 0 && length != c.load.WantBody {
		return fmt.Errorf("%w: body of %d bytes, want %d", errStatus, length, c.load.WantBody)
	}
	return nil
}

// chunks reads a chunked body and its trailer.
func (c *caller) chunks() ([]byte, error) {
	body, err := io.ReadAll(httputil.NewChunkedReader(c.r))
	if err != nil {
		return nil, err
	}
	_, err = textproto.NewReader(c.r).ReadMIMEHeader()
	return body, err
}

// These stand for a length that the header does not give.
const unknownLength, chunkedLength = -1, -2

var contentLength = []byte("content-length:")

// head reads the status line and the header fields.
func (c *caller) head() (status, length int, err error) {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return 0, 0, err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.1 ")) {
		return 0, 0, fmt.Errorf("malformed status line %q", line)
	}
	status, err = strconv.Atoi(string(line[9:12]))
	if err != nil {
		return 0, 0, fmt.Errorf("malformed status line: %w", err)
	}
	length = unknownLength
	for {
		line, err := c.r.ReadSlice('\n')
		if err != nil {
			return 0, 0, err
		}
		if len(line) <= 2 {
			break
		}
		if bytes.EqualFold(line, []byte("transfer-encoding: chunked\r\n")) {
			length = chunkedLength
		}
		if bytes.EqualFold(line, []byte("connection: close\r\n")) {
			c.closing = true
		}
		if len(line) > len(contentLength) && bytes.EqualFold(line[:len(contentLength)], contentLength) {
			length, err = strconv.Atoi(string(bytes.TrimSpace(line[len(contentLength):])))
			if err != nil {
				return 0, 0, fmt.Errorf("malformed content length: %w", err)
			}
		}
	}
	if length == unknownLength {
		return 0, 0, errors.New("response has no content length")
	}
	return status, length, nil
}
