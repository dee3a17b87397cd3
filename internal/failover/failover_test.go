package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

var errRefused = errors.New("refused")

// network has hosts that behave as their names say, and records what happens to them.
type network struct {
	mu  sync.Mutex
	log []string
}

func (n *network) note(event string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log = append(n.log, event)
}

func (n *network) connect(ctx context.Context, hosts *Hosts[string]) (string, error) {
	return Connect(ctx, hosts, func(ctx context.Context, host string) (string, error) {
		n.note(host)
		switch host {
		case "closed":
			return "", errRefused
		case "dead":
			<-ctx.Done()
			return "", ctx.Err()
		case "slow": // it succeeds although it was cancelled
			time.Sleep(time.Second)
		}
		return host, nil
	}, func(host string) { n.note("discard-" + host) })
}

func TestConnectTakesTheFirstHostThatWorksAndRemembersIt(t *testing.T) {
	for _, c := range []struct{ hosts, want, log string }{
		{"good other", "good", "good good"},
		{"closed good", "good", "closed good good"},
		{"dead dead good", "good", "dead dead good good"},
		{"slow good", "good", "slow good good discard-slow"},
		{"slow dead closed", "slow", "slow dead closed slow dead closed"},
	} {
		t.Run(c.hosts, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				n, hosts := new(network), NewHosts(strings.Fields(c.hosts)...)
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				for range 2 {
					if got, err := n.connect(ctx, hosts); got != c.want || err != nil || ctx.Err() != nil {
						t.Errorf("got %q, %v", got, err)
					}
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				if log := strings.Join(n.log, " "); log != c.log {
					t.Errorf("the attempts were %q, want %q", log, c.log)
				}
			})
		})
	}
}

func TestConnectReportsEveryFailure(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := new(network).connect(ctx, NewHosts("dead", "closed", "closed"))
		if !errors.Is(err, errRefused) || !errors.Is(err, context.DeadlineExceeded) || fmt.Sprint(err) != "refused; context deadline exceeded" {
			t.Errorf("got %v", err)
		}
		n := new(network)
		if _, err := n.connect(ctx, NewHosts("dead", "good")); !errors.Is(err, context.DeadlineExceeded) || len(n.log) != 1 {
			t.Errorf("after the deadline, got %v and the attempts %v", err, n.log)
		}
	})
}
