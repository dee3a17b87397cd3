package socket

import (
	"bufio"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
)

// maxBetweenMessages is how many bytes a client may send within pingEvery without finishing a message. Pings and
// empty fragments lead to no call, so no other limit applies to them. One client can keep half a CPU busy with either.
const maxBetweenMessages = 2 * MaxMessage

var errFlood = errors.New("the client sends too many frames without a message")

// meter counts the bytes that a client has sent since the last reset. It is safe for concurrent use.
type meter struct{ read atomic.Int64 }

func (m *meter) reset() { m.read.Store(0) }

// meteredWriter hands over its connection with a meter.
type meteredWriter struct {
	http.ResponseWriter
	meter *meter
}

// Hijack implements [http.Hijacker].
func (w meteredWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(w.ResponseWriter).Hijack()
	return meteredConn{conn, w.meter}, buffers, err
}

type meteredConn struct {
	net.Conn
	meter *meter
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.meter.read.Add(int64(n)) > maxBetweenMessages {
		return 0, errFlood
	}
	return n, err
}
