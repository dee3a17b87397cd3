package gossip

import (
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/covey-dev/covey/test/testenv"
)

func keyOf(name string) streamKey {
	ring, _ := memberlist.NewKeyring(nil, fmt.Appendf(nil, "%32s", name))
	return streamKey{ring}
}

func TestGateAdmitsOnlyMembers(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		accepted := make(chan net.Conn)
		g := newGate(keyOf("right"), accepted)
		defer g.close()
		connect := func() net.Conn {
			ours, theirs := net.Pipe()
			accepted <- theirs
			return ours
		}
		oldest := connect()
		for range maxUnproven {
			connect()
		}
		synctest.Wait()
		if _, err := oldest.Read(make([]byte, 1)); err == nil {
			t.Error("the oldest silent connection is still open")
		}
		for _, key := range []string{"wrong", "right"} {
			if err := keyOf(key).prove(connect(), time.Second); err != nil {
				t.Fatal(err)
			}
			admitted := true
			select {
			case <-g.admitted:
			case <-time.After(time.Second):
				admitted = false
			}
			if admitted != (key == "right") {
				t.Errorf("with the %s key, admitted is %v", key, admitted)
			}
		}
	})
}
