package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// partition holds back what a node sends, including the end of its connections, as TCP does
// during a cut.
type partition struct {
	cut    atomic.Bool
	healed chan struct{}
	pumps  sync.WaitGroup
}

type heldConn struct {
	net.Conn
	sent   chan []byte // nil closes the connection
	closed atomic.Bool
}

// wrap returns a connection that the partition affects.
func (p *partition) wrap(far net.Conn) net.Conn {
	near, inner := net.Pipe()
	c := &heldConn{Conn: near, sent: make(chan []byte, 1000)} // more than a test writes
	p.pumps.Go(func() {
		_, _ = io.Copy(inner, far)
		if !c.closed.Load() {
			_ = inner.Close()
		}
		_, _ = io.Copy(io.Discard, far)
	})
	p.pumps.Go(func() {
		defer far.Close()
		for data := range c.sent {
			if p.cut.Load() {
				<-p.healed
			}
			if data == nil {
				return
			}
			_, _ = far.Write(data)
		}
	})
	return c
}

func (c *heldConn) Write(b []byte) (int, error) {
	c.sent <- append([]byte{}, b...)
	return len(b), nil
}

func (c *heldConn) Close() error {
	if !c.closed.Swap(true) {
		c.sent <- nil
	}
	return c.Conn.Close()
}

func TestExclusiveCallHasStoppedWhenItReturns(t *testing.T) {
	t.Parallel()
	const never, stopping = time.Hour, 2 * time.Second
	for _, c := range []struct {
		name, body  string
		cut, cancel time.Duration
		stream      bool
		// want is how long the call takes, unless there is a cut.
		want time.Duration
	}{
		{name: "it outlasts the hold", cut: never, cancel: never, want: time.Minute},
		{name: "it outlasts the hold on a lane", body: strings.Repeat("x", 64<<10), cut: never, cancel: never, want: time.Minute},
		{name: "cancelled", cut: never, cancel: 10 * time.Second, want: 10*time.Second + stopping},
		{name: "cancelled while it streams", stream: true, cut: never, cancel: 10 * time.Second, want: 10*time.Second + stopping},
		{name: "cut", cut: 10 * time.Second, cancel: never},
		{name: "cut and cancelled", cut: 10 * time.Second, cancel: 10*time.Second + time.Millisecond},
		{name: "it arrives after the cut", cancel: never},
	} {
		t.Run(c.name, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				n, p := newNetwork(), &partition{healed: make(chan struct{})}
				n.pipes, n.wrap = true, p.wrap
				t.Cleanup(p.pumps.Wait)
				var running, started atomic.Int32
				n.start(t, "b", func(ctx context.Context, from state.NodeID, call *plugins.Call) (*plugins.Result, error) {
					if !call.Delivery().Exclusive {
						return echo(ctx, from, call)
					}
					started.Add(1)
					running.Add(1)
					work := func([]byte) (int, error) {
						defer running.Add(-1)
						select {
						case <-time.After(time.Minute):
							return 0, nil
						case <-ctx.Done():
							time.Sleep(stopping)
							return 0, ctx.Err()
						}
					}
					if c.stream {
						return &plugins.Result{Stream: io.NopCloser(readFunc(work))}, nil
					}
					_, err := work(nil)
					return &plugins.Result{}, err
				})
				a := n.start(t, "a", echo)
				mustCall(t, a, "b")
				synctest.Wait()
				p.cut.Store(c.cut == 0)
				defer time.AfterFunc(c.cut, func() { p.cut.Store(true) }).Stop()
				ctx, cancel := context.WithCancel(t.Context())
				defer time.AfterFunc(c.cancel, cancel).Stop()

				began, call := time.Now(), newCall(c.body)
				call.Event = &plugins.Event{Queue: "q", Exclusive: true}
				resp, err := a.Call(ctx, "b", call)
				resp.Release()
				took, before := time.Since(began), started.Load()
				if running.Load() != 0 || errors.Is(err, ErrNotStarted) || (err == nil) != (c.want == time.Minute) {
					t.Errorf("got %v with %d handlers running", err, running.Load())
				}
				if c.want != 0 && took != c.want || took > c.cancel+events.StopTime {
					t.Errorf("it took %v of fake time", took)
				}
				close(p.healed)
				time.Sleep(time.Minute)
				if started.Load() != before {
					t.Error("the handler started after the call had returned")
				}
			})
		})
	}
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(b []byte) (int, error) { return f(b) }
