package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// line is a link of 16 KiB/s in each direction, which its connections share in turns of 1 KiB.
type line struct{ up, down chan struct{} }

func (l line) wrap(c net.Conn) net.Conn {
	r, w := io.Pipe()
	go func() { // ends with the connection
		_, err := io.CopyBuffer(w, c, make([]byte, 1<<10))
		w.CloseWithError(err)
	}()
	return slowConn{c, l, r}
}

// slowConn reads a little ahead, as a socket does. Otherwise two greetings would wait for each other.
type slowConn struct {
	net.Conn
	line
	ahead *io.PipeReader
}

func (c slowConn) Close() error { return errors.Join(c.ahead.Close(), c.Conn.Close()) }

func carry(turn chan struct{}, n int) {
	turn <- struct{}{}
	time.Sleep(time.Duration(n) * time.Second / (16 << 10))
	<-turn
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.ahead.Read(p)
	carry(c.down, n)
	return n, err
}

func (c slowConn) Write(p []byte) (written int, _ error) {
	for part := range slices.Chunk(p, 1<<10) {
		carry(c.up, len(part))
		n, err := c.Conn.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// overSlowLine runs a test in fake time. It gets a function that calls handler, and returns how long that took.
func overSlowLine(t *testing.T, handler Handler, test func(t *testing.T, call func(*plugins.Call) (time.Duration, error))) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		n := newNetwork()
		n.pipes, n.wrap = true, line{make(chan struct{}, 1), make(chan struct{}, 1)}.wrap
		a := n.start(t, "a", echo)
		n.start(t, "b", handler)
		test(t, func(c *plugins.Call) (time.Duration, error) {
			began := time.Now()
			res, err := a.Call(t.Context(), "b", c)
			res.Release()
			return time.Since(began), err
		})
	})
}

func discard(context.Context, state.NodeID, *plugins.Call) (*plugins.Result, error) {
	return new(plugins.Result), nil
}

func TestLargeBodiesDelayNoSmallCall(t *testing.T) {
	overSlowLine(t, discard, func(t *testing.T, call func(*plugins.Call) (time.Duration, error)) {
		var callers sync.WaitGroup
		for range 3 * sendTurns {
			callers.Go(func() {
				if _, err := call(newCall(strings.Repeat("x", 1<<20))); err != nil {
					t.Error(err)
				}
			})
		}
		for range 20 {
			time.Sleep(10 * time.Second)
			if took, err := call(newCall("small")); err != nil || took > time.Second {
				t.Errorf("a small call took %v: %v", took, err)
			}
		}
		late := newCall(strings.Repeat("x", 1<<20))
		late.Deadline = time.Now().Add(time.Second)
		if _, err := call(late); !errors.Is(err, ErrNotStarted) || !strings.Contains(err.Error(), "link is slow") {
			t.Errorf("a call whose deadline passed in line: %v", err)
		}
		callers.Wait()
	})
}

func TestLargeCallsHoldTheirTurnOnlyWhileTheyTravel(t *testing.T) {
	const calls = 5 * sendTurns
	var mu sync.Mutex
	running := 0
	waitForAll := func(ctx context.Context, from state.NodeID, c *plugins.Call) (*plugins.Result, error) {
		for n := 1; ctx.Err() == nil; n = 0 {
			mu.Lock()
			running += n
			all := running == calls
			mu.Unlock()
			if all {
				break
			}
			time.Sleep(time.Second)
		}
		return discard(ctx, from, c)
	}
	overSlowLine(t, waitForAll, func(t *testing.T, call func(*plugins.Call) (time.Duration, error)) {
		var callers sync.WaitGroup
		for range calls {
			callers.Go(func() {
				c := newCall(strings.Repeat("x", 32<<10))
				c.Deadline = time.Now().Add(time.Hour)
				if _, err := call(c); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
	})
}

func TestLargeReplyMayTakeAnyTime(t *testing.T) {
	talk := func(_ context.Context, _ state.NodeID, c *plugins.Call) (*plugins.Result, error) {
		if c.Function != "talkative" {
			return new(plugins.Result), nil
		}
		return &plugins.Result{Body: make([]byte, 2<<20)}, nil
	}
	overSlowLine(t, talk, func(t *testing.T, call func(*plugins.Call) (time.Duration, error)) {
		large := func() {
			c := newCall("")
			c.Function, c.Deadline = "talkative", time.Now().Add(5*time.Second)
			if _, err := call(c); err != nil {
				t.Error(err)
			}
		}
		large() // on a shared connection
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(large)
		}
		time.Sleep(10 * time.Second)
		if took, err := call(newCall("small")); err != nil || took > time.Second {
			t.Errorf("a small call took %v: %v", took, err)
		}
		callers.Wait()
	})
}
