package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// screen is a topScreen on a fake terminal.
type screen struct {
	*topScreen
	keys    chan byte
	updates chan topUpdate
	done    chan error

	mu            sync.Mutex
	text          string // guarded by mu; the last frame
	width, height int    // guarded by mu
}

func (s *screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text = string(p) // draw writes once
	return len(p), nil
}

func newScreen(t *testing.T) *screen {
	s := &screen{keys: make(chan byte), updates: make(chan topUpdate), done: make(chan error, 1), width: 80, height: 24}
	s.topScreen = &topScreen{out: s, order: topOrder{by: "calls"}, interval: time.Second, size: func() (int, int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.width, s.height
	}}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	go func() { s.done <- s.run(ctx, s.keys, s.updates) }() // exits when ctx is done
	return s
}

// await waits for text to appear on the screen.
func (s *screen) await(t *testing.T, want string) {
	t.Helper()
	testenv.Poll(t, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !strings.Contains(s.text, want) {
			return fmt.Errorf("the screen has no %q:\n%s", want, s.text)
		}
		return nil
	})
}

func TestScreenFollowsReportsKeysAndSize(t *testing.T) {
	t.Parallel()
	s := newScreen(t)
	s.await(t, "Waiting for the first report")
	s.updates <- topUpdate{top: busyTop("")}
	s.await(t, "cluster 0b1c5a1e")
	s.await(t, "by calls ")
	s.keys <- '9'
	s.await(t, "by p99 ")
	s.keys <- 'r'
	s.await(t, "by p99 reversed")
	s.keys <- 'x' // an unbound key
	s.mu.Lock()
	s.width, s.height = 30, 8
	s.mu.Unlock()
	s.await(t, "every 1s, by p99 reversed   q…")
	s.updates <- topUpdate{err: errors.New("connection refused")}
	s.await(t, "as of ")
	s.await(t, "cluster 0b1c5a1e") // the last report stays visible
	s.updates <- topUpdate{top: busyTop("")}
	s.await(t, "by p99 reversed")
	s.keys <- ctrlC
	if err := <-s.done; err != nil {
		t.Errorf("ended with %v", err)
	}
}

func TestScreenShowsWhyThereIsNoReport(t *testing.T) {
	t.Parallel()
	s := newScreen(t)
	s.updates <- topUpdate{err: errors.New("no node answers")}
	s.await(t, "trying again: no node answers")
	s.keys <- 'q'
	if err := <-s.done; err != nil {
		t.Errorf("ended with %v", err)
	}
}

func TestScreenExitsOnPermanentError(t *testing.T) {
	t.Parallel()
	s := newScreen(t)
	s.updates <- topUpdate{err: &client.Error{Problem: wire.Problem{Status: http.StatusForbidden, Code: wire.CodeDenied}}}
	if err := <-s.done; exitCode(t.Context(), err) != ExitDenied {
		t.Errorf("ended with %v", err)
	}
}

// TestFollowTopReconnects breaks the first stream after one report.
func TestFollowTopReconnects(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, busyTop(""))
	}))
	defer server.Close()
	cfg := client.DefaultConfig()
	cfg.Addresses, cfg.Token = []string{server.URL}, "secret"
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	updates, ended := make(chan topUpdate), make(chan struct{})
	go func() { // exits when ctx is done
		defer close(ended)
		followTop(ctx, c, wire.TopQuery{Interval: time.Second}, updates)
	}()
	var got []string
	for len(got) < 3 {
		select {
		case n := <-updates:
			switch {
			case n.top != nil:
				got = append(got, "report")
			case errors.Is(n.err, client.ErrUnavailable):
				got = append(got, "ended")
			default:
				t.Fatal(n.err)
			}
		case <-ctx.Done():
			t.Fatalf("got %v", got)
		}
	}
	if text := strings.Join(got, " "); text != "report ended report" {
		t.Errorf("got %s", text)
	}
	cancel()
	<-ended
}
