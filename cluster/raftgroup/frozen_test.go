package raftgroup

import "testing"

// Released nodes use these names and bytes, so never edit them. See also package test/compat.
func TestFrozenProtocols(t *testing.T) {
	t.Parallel()
	if got := raftProto("g") + " " + statProto("g") + " " + queryProto("g"); got != "covey-raft-g covey-stat-g covey-query-g" {
		t.Errorf("the protocols are named %s", got)
	}
	if got := decodeDemand([]byte{0: 1, 8: 2, 16: 3, 2047: 0}); got != (demand{slowest: 1, size: 2}) || decodeDemand(got.encode()) != got {
		t.Errorf("a probe decodes as %+v", got)
	}
	if got := decodeHealth([]byte{24: 4, 32: 5, 40: 6, 2047: 0}); got.diskUse != (diskUse{free: 4, capacity: 5, copies: 6}) || decodeHealth(got.encode()) != got {
		t.Errorf("a disk decodes as %+v", got)
	}
	if got := decodeDemand([]byte{24: 4, 2047: 0}); got != (demand{applied: 4}) || decodeDemand(got.encode()) != got {
		t.Errorf("the leader's progress decodes as %+v", got)
	}
	if got := decodeHealth([]byte{48: 1, 2047: 0}); got != (health{low: true}) || decodeHealth(got.encode()) != got {
		t.Errorf("a low disk decodes as %+v", got)
	}
	sent, h := [2048]byte{0: 1, 8: 2, 16: 3}, health{lastContact: 1, lastTerm: 2, lastIndex: 3}
	if string(h.encode()) != string(sent[:]) || decodeHealth(sent[:]) != h {
		t.Errorf("%+v encodes as %.32x, and decodes as %+v", h, h.encode(), decodeHealth(sent[:]))
	}
}
