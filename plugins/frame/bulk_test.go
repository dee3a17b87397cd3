package frame

import (
	"context"
	"errors"
	"sync"
	"testing"
)

// socketBulkPool opens bulk connections to an echo server through a main connection, as
// a node does.
func socketBulkPool(t *testing.T, most int) *BulkPool {
	t.Helper()
	a, b := sockets(t)
	first := run(t, a, SessionConfig{})
	run(t, b, SessionConfig{Control: func(h Header, _ []byte) error {
		if h.Flags&FlagBulk == 0 {
			return nil
		}
		file := b.TakeFile()
		if file == nil {
			return errors.New("no descriptor")
		}
		c, err := FileConn(file)
		if err != nil {
			return err
		}
		run(t, c, SessionConfig{Bulk: true, Handler: echo})
		return nil
	}})
	pool := NewBulkPool(BulkPoolConfig{Max: most, Open: func(context.Context) (*Session, error) {
		c, f, err := SocketPair()
		if err != nil {
			return nil, err
		}
		if err := first.SendBulkConn(f); err != nil {
			_ = c.Close()
			return nil, err
		}
		return NewSession(c, SessionConfig{Bulk: true}), nil
	}})
	t.Cleanup(pool.Close)
	return pool
}

func TestBulkConnsCarryLargeBodies(t *testing.T) {
	t.Parallel()
	const most = 3
	pool := socketBulkPool(t, most)
	var wg sync.WaitGroup
	for range most {
		wg.Go(func() {
			for range 5 {
				s, err := pool.Get(t.Context())
				if err != nil || s == nil {
					t.Errorf("Get: %v, %v", s, err)
					return
				}
				answer, err := s.Call(t.Context(), InvokeCall, nil, make([]byte, 3<<20))
				if err != nil || len(answer.Body) != 3<<20 {
					t.Errorf("got %d bytes, %v", len(answer.Body), err)
				}
				answer.Release()
				pool.Put(s)
			}
		})
	}
	wg.Wait()
	pool.mu.Lock()
	defer pool.mu.Unlock()
	if len(pool.all) > most {
		t.Errorf("%d pool were made, want %d at most", len(pool.all), most)
	}
}

func TestBulkConnsAreBounded(t *testing.T) {
	t.Parallel()
	pool := socketBulkPool(t, 1)
	first, err := pool.Get(t.Context())
	if err != nil || first == nil {
		t.Fatalf("got %v, %v", first, err)
	}
	if second, err := pool.Get(t.Context()); second != nil || err != nil {
		t.Errorf("second bulk connection: %v, %v", second, err)
	}
	pool.Put(first)
	if again, err := pool.Get(t.Context()); again != first || err != nil {
		t.Errorf("got %v, %v, want the first connection again", again, err)
	}
}

// A connection broken by a cancelled call must not be reused.
func TestBrokenBulkConnIsReplaced(t *testing.T) {
	t.Parallel()
	pool := socketBulkPool(t, 1)
	first, err := pool.Get(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	pool.Put(first)
	_ = first.Close()
	poll(t, func() error {
		s, err := pool.Get(t.Context())
		if err != nil || s == nil || s == first {
			return errors.Join(errors.New("no new bulk"), err)
		}
		pool.Put(s)
		return nil
	})
}

func TestBulkConnsAfterClose(t *testing.T) {
	t.Parallel()
	pool := socketBulkPool(t, 1)
	s, err := pool.Get(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := pool.Drain(); err != nil {
		t.Error(err)
	}
	if _, err := pool.Get(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("Get after Drain: %v", err)
	}
	answer, err := s.Call(t.Context(), InvokeCall, nil, nil)
	if err != nil {
		t.Errorf("call on a drained connection: %v", err)
	}
	answer.Release()
	pool.Put(s)
	pool.Close()
	pool.Close()
	if s.Err() == nil {
		t.Error("the connection outlived its pool")
	}
}

func TestOpenErrorReachesCaller(t *testing.T) {
	t.Parallel()
	pool := NewBulkPool(BulkPoolConfig{Open: func(context.Context) (*Session, error) { return nil, errBroken }})
	defer pool.Close()
	if _, err := pool.Get(t.Context()); !errors.Is(err, errBroken) {
		t.Errorf("got %v", err)
	}
}
