package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func ephemeral(m *clusterpb.Member) { m.Ephemeral = true }

func TestDepartedNodesLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("server"))
	token := joinToken("rented", 1, 24*time.Hour)
	token.GetPutToken().GetToken().Ephemeral = true
	l.ok(token)
	var sizes []int
	for i := range 500 {
		id := fmt.Sprintf("n%03d", i)
		l.ok(useToken("rented", id))
		l.ok(member(id, ephemeral))
		l.no(useToken("rented", "another"), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "at a time")
		l.ok(removeMember(id))
		records := 0
		for record := range l.view().records {
			if record.GetOutcome() == nil { // these expire
				records++
			}
		}
		sizes = append(sizes, records)
	}
	if sizes[0] != sizes[499] {
		t.Errorf("the state has grown from %d records to %d", sizes[0], sizes[499])
	}
	visits := l.view().Audit(func(r *clusterpb.AuditRecord) bool {
		return r.GetObject() != "token/rented" && r.GetOutcome() == AuditOK
	})
	if len(visits) > 202 || visits[0].GetAction() != AuditDepart || visits[1].GetAction() != auditArrive {
		t.Errorf("%d audit records, the newest being %v", len(visits), visits[:2])
	}
}

func TestEphemeralNodeStaysEphemeral(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("server"))
	l.ok(member("rented", ephemeral))
	l.ok(member("rented"))
	if !l.view().Member("rented").Ephemeral() {
		t.Error("it has made itself permanent")
	}
	update := func(id string, never bool) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: &clusterpb.UpdateMember{Id: id, NeverVote: &never}}}
	}
	l.no(update("rented", false), clusterpb.RefusalCode_REFUSAL_CODE_INVALID, "is ephemeral")
	l.no(update("server", true), clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "no other permanent node")

	// The leader lets this pass, and the node's departure overtakes it.
	late := member("rented")
	if err := l.view().FromNonVoter("rented", late, time.Now()); err != nil {
		t.Fatal(err)
	}
	l.ok(removeMember("rented"))
	l.no(late, clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "not a member")
}
