//go:build linux && (amd64 || arm64)

package sandbox

import (
	"testing"
	"testing/synctest"
	"time"
)

// restingJails returns jails of which n are ready and one was taken just now.
func restingJails(n int) *jailPool {
	b := &jailPool{ready: make(chan *jail, jailsReady), low: make(chan struct{}, 1), stop: make(chan struct{})}
	for range n + 1 {
		b.ready <- &jail{}
	}
	_, _ = b.take() // cannot fail while one is ready
	return b
}

func TestJailsAreMadeAfterTheStartThatTookOne(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name  string
		ready int
		want  time.Duration
	}{
		{"quiet", jailsReady - 1, refillAfter},
		{"half is left", jailsReady / 2, refillAfter},
		{"burst", jailsReady/2 - 1, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := restingJails(tc.ready)
				began := time.Now()
				if !b.awaitRefill() {
					t.Error("rest says that no more jails are wanted")
				}
				if took := time.Since(began); took != tc.want {
					t.Errorf("rested %v, want %v", took, tc.want)
				}
			})
		})
	}
}

func TestJailsBeginningBurstEndsTheRest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := restingJails(jailsReady / 2)
		began := time.Now()
		done := make(chan bool)
		go func() { done <- b.awaitRefill() }()
		synctest.Wait()
		_, _ = b.take()
		if !<-done || time.Since(began) != 0 {
			t.Errorf("rest went on for %v", time.Since(began))
		}
	})
}

func TestJailsStopEndsTheRest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := restingJails(jailsReady - 1)
		done := make(chan bool)
		go func() { done <- b.awaitRefill() }()
		synctest.Wait()
		close(b.stop)
		if <-done {
			t.Error("rest wants another jail after the stop")
		}
	})
}
