package cluster

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestExactlyOneCloneOutranksTheOther(t *testing.T) {
	t.Parallel()
	type groups = map[string]*clusterpb.GroupPosition
	for name, tc := range map[string]struct {
		stayed, moved groups
		movedWins     bool
	}{
		"equal":      {},
		"longer log": {groups{"e": {LastIndex: 1}}, groups{"e": {LastIndex: 2}}, true},
		"newer log":  {groups{"e": {LastTerm: 1, LastIndex: 9}}, groups{"e": {LastTerm: 2, LastIndex: 2}}, true},
		"later vote": {groups{"e": {Term: 1}}, groups{"e": {Term: 2}}, true},
		"both lead":  {groups{"e": {Leads: true}}, groups{"e": {Leads: true, Term: 2}}, false},
		"both ahead": {groups{"c": {LastIndex: 1}}, groups{"e": {LastIndex: 2}}, false},
	} {
		stayed := &clusterpb.IdentityClaim{Address: "b", Groups: tc.stayed}
		moved := &clusterpb.IdentityClaim{Address: "a", Moved: true, Groups: tc.moved}
		if m, s := outranks(moved, stayed), outranks(stayed, moved); m != tc.movedWins || m == s {
			t.Errorf("%s: the moved process wins: %t, the other: %t", name, m, s)
		}
	}
}
