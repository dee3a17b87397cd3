package forward

import (
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/sender"
)

func TestTheLeaderIsTriedFirstAndADeadVoterLast(t *testing.T) {
	t.Parallel()
	members := []*state.Member{{ID: "observer"}}
	for _, id := range []state.NodeID{"dead", "draining", "follower", "leader", "self"} {
		members = append(members, &state.Member{ID: id, Role: clusterpb.Role_ROLE_VOTER, Draining: id == "draining"})
	}
	got := otherVoters(members, "self", "leader", func(id state.NodeID) bool { return id != "dead" })
	if !slices.Equal(got, []string{"leader", "follower", "draining", "dead"}) {
		t.Errorf("got %q", got)
	}
}

func TestAVoterSeesTheCallerAndTheNodeThatForwarded(t *testing.T) {
	t.Parallel()
	for _, secure := range []bool{false, true} {
		r := httptest.NewRequest("PUT", "/v1/voters", nil)
		r.RemoteAddr = "node-b"
		r.Header.Set(clientHeader, "2001:db8::1")
		r.Header.Set(tlsHeader, strconv.FormatBool(secure))
		r = Accept(r)
		from := sender.Of(r)
		if cluster.Origin(r.Context()) != "node-b" || from.Address() != "2001:db8::1" || from.TLS != secure {
			t.Errorf("with TLS %t, got %+v", secure, r)
		}
	}
}
