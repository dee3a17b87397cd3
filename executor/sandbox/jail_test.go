//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

// restingJails returns a pool with n jails ready and one just taken.
func restingJails(n int) *jailPool {
	b := &jailPool{ready: make(chan *jail, jailsReady), low: make(chan struct{}, 1), stop: make(chan struct{})}
	for range n + 1 {
		b.ready <- &jail{}
	}
	_, _ = b.take() // cannot fail while one is ready
	return b
}

func TestJailRefillIsDelayedAfterStart(t *testing.T) {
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
			testenv.FakeTime(t, func(t *testing.T) {
				b := restingJails(tc.ready)
				began := time.Now()
				if !b.awaitRefill() {
					t.Error("awaitRefill reported that the pool is closing")
				}
				if took := time.Since(began); took != tc.want {
					t.Errorf("rested %v, want %v", took, tc.want)
				}
			})
		})
	}
}

func TestBurstSkipsJailRefillDelay(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		b := restingJails(jailsReady / 2)
		began := time.Now()
		done := make(chan bool)
		go func() { done <- b.awaitRefill() }()
		synctest.Wait()
		_, _ = b.take()
		if !<-done || time.Since(began) != 0 {
			t.Errorf("awaitRefill blocked for %v", time.Since(began))
		}
	})
}

func TestStopInterruptsJailRefillDelay(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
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

func TestNoSockets(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"sockets: used 0\nTCP: inuse 0 orphan 0 tw 0 alloc 15 mem 45\nUDP: inuse 0 mem 0\n": true,
		"sockets: used 1\nTCP: inuse 0 orphan 0 tw 0 alloc 15 mem 45\n":                     false,
		"sockets: used 0\nTCP: inuse 0 orphan 0 tw 2 alloc 15 mem 45\n":                     false,
		"sockets: used 0\n": false,
		"":                  false,
	} {
		if got := noSockets(text); got != want {
			t.Errorf("noSockets(%q) = %v", text, got)
		}
	}
}

// A network namespace is reused only if the previous instance left no socket in it.
func TestIntegrationNetworkNamespaceIsReusedOnlyWhenEmpty(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	// No gateway: the kernel frees its sockets with a delay, which would make reuse uncertain.
	cfg := DefaultConfig()
	cfg.DataDir = t.TempDir()
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	inode := func(f *os.File) string {
		link, err := os.Readlink("/proc/self/fd/" + itoa(f))
		if err != nil {
			t.Fatal(err)
		}
		return link
	}
	seen := map[string]int{}
	for range 4 * jailsReady {
		c := startChild(t, s, "exit3")
		if c.jail.net == nil {
			t.Fatal("no network namespace")
		}
		seen[inode(c.jail.net)]++
		c.Kill()
	}
	if len(seen) > 3*jailsReady {
		t.Errorf("%d namespaces for %d instances that opened no socket", len(seen), 4*jailsReady)
	}
	b := &jailPool{sandbox: s, used: make(chan *os.File, 2)}
	done := make(chan string, 2)
	ownThread(&b.done, func() {
		first, err := newNetNamespace()
		if err != nil {
			done <- err.Error()
			return
		}
		was := inode(first)
		// Simulate a socket that was passed to another process and outlives its
		// instance.
		socket, err := socketHere()
		if err != nil {
			done <- err.Error()
			return
		}
		b.used <- first
		second, err := b.freshNet()
		if err != nil || inode(second) == was {
			done <- "a namespace with a socket in it served again"
			return
		}
		was = inode(second)
		_ = socket.Close()
		// The socket that brought up loopback lives on until the kernel has freed it, and
		// until every child that other tests forked meanwhile has called exec.
		for deadline := time.Now().Add(testenv.Timeout); !netnsIsEmpty() && time.Now().Before(deadline); {
			time.Sleep(time.Millisecond)
		}
		b.used <- second
		third, err := b.freshNet()
		if err != nil || inode(third) != was {
			done <- "an empty namespace did not serve again"
			return
		}
		_ = third.Close()
		done <- ""
	})
	b.done.Wait()
	if text := <-done; text != "" {
		t.Error(text)
	}
}

func itoa(f *os.File) string { return strconv.Itoa(int(f.Fd())) }

// socketHere opens a socket in the calling thread's network namespace.
func socketHere() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "socket"), nil
}
