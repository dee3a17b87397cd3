//go:build linux

package postgres

import (
	"context"
	"net"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationTheLoginFindsThePrimaryBehindOtherHosts(t *testing.T) {
	testenv.Slow(t)
	eachVersion(t, func(t *testing.T, primary *server) {
		primary.stop()
		primary.shell("mkdir standby; cp -a data standby; touch standby/data/standby.signal")
		primary.start()
		standby := &server{t: t, bin: primary.bin, dir: primary.dir + "/standby", addr: loopback.Address(t)}
		standby.start()
		t.Cleanup(standby.stop)
		const dead = "dead:5432"
		var first atomic.Pointer[string] // the first address of a login
		c, err := open(&connector.Server{
			Addresses: []string{dead, standby.addr, primary.addr}, User: "postgres", Path: "postgres", Query: url.Values{"sslmode": {"disable"}},
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				if first.CompareAndSwap(nil, &address); address == dead {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return new(net.Dialer).DialContext(ctx, network, address)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{dead, primary.addr} {
			first.Store(nil)
			if err := c.(client).with(t.Context(), false, func(s session) error {
				row, err := s.first(t.Context(), 1, "SELECT pg_is_in_recovery()")
				if row[0] != "f" || *first.Load() != want {
					t.Errorf("the login began at %s, want %s; in recovery: %q", *first.Load(), want, row[0])
				}
				return err
			}); err != nil {
				t.Fatal(err)
			}
		}
	})
}
