package raftgroup

import "testing"

func TestMirrorFollowsTheRecordedRoles(t *testing.T) {
	t.Parallel()
	type plan struct{ promote, demote, leader, remove, add string }
	for _, tt := range []struct {
		name, nodes, recorded string
		want                  plan
	}{
		{"the same roles", "a:V* b:V c:V d:S e:O", "VVVSO", plan{}},
		{"nothing is recorded yet", "a:V* b:V c:S", "OOO", plan{}},
		{"it makes no choice of its own", "a:V* b:V c:V! d:S", "VVVS", plan{}},
		{"growth", "a:V* b:S c:S", "VVV", plan{promote: "b c"}},
		{"a replacement", "a:V* b:V c:V! d:S e:S", "VVSSV", plan{promote: "e", demote: "c"}},
		{"a voter stays until its replacement is stable", "a:V* b:V c:V d:S+", "VVSV", plan{}},
		{"a live voter stays rather than a dead one", "a:V* b:V! c:V d:S e:S+", "VSSVV", plan{promote: "d", demote: "b"}},
		{"the dead goes before the living", "a:V* b:V! c:V", "VSS", plan{demote: "b c"}},
		{"the only vote moves: first", "a:V* b:S", "SV", plan{promote: "b"}},
		{"the only vote moves: second", "a:V* b:V", "SV", plan{leader: "b"}},
		{"the only vote moves: third", "a:V b:V*", "SV", plan{demote: "a"}},
		{"a released node does not get its vote back", "a:S~ b:V*", "VS", plan{}},
		{"nor its leadership", "a:V~ b:V*", "VS", plan{}},
		{"an avoided leader hands over", "a:V*~ b:V c:V", "VVV", plan{leader: "b"}},
		{"a removed leader changes nothing", "a:V*# b:V c:V", "OVS", plan{}},
		{"a voter begins as a standby", "a:V* b:V c:V d:S e:S f:O", "VVSSOV", plan{remove: "e", add: "f"}},
	} {
		all := cluster(tt.nodes)
		for i, letter := range tt.recorded {
			all[i].Recorded = map[rune]Role{'V': Voter, 'S': Standby}[letter]
		}
		promote, demote, leader := mirrorVotes(all)
		remove, add := mirrorStandbys(all)
		if got := (plan{words(promote), words(demote), string(leader), string(remove), string(add)}); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}
