package idleio

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// connection gives a handler the deadlines of a pipe.
type connection struct {
	http.ResponseWriter
	pipe net.Conn
}

func (c connection) SetReadDeadline(at time.Time) error { return c.pipe.SetReadDeadline(at) }

func TestOnlyAStallEndsAnUpload(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]error{9 * time.Second: nil, 11 * time.Second: os.ErrDeadlineExceeded} {
		testenv.FakeTime(t, func(t *testing.T) {
			client, server := net.Pipe()
			var sending sync.WaitGroup
			defer sending.Wait()
			defer server.Close()
			sending.Go(func() {
				for _, wait := range []time.Duration{pause, pause, pause, time.Hour} {
					time.Sleep(wait)
					_, _ = client.Write([]byte{1})
				}
			})
			r := NewReader(connection{pipe: server}, io.LimitReader(server, 3), 10*time.Second)
			if _, err := io.ReadAll(r); !errors.Is(err, want) || !errors.Is(r.Err(), want) {
				t.Errorf("with pauses of %v: got %v and %v, want %v", pause, err, r.Err(), want)
			}
			if _, err := server.Read(make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("with pauses of %v, a read after the body: %v", pause, err)
			}
		})
	}
}
