package scheduler

import "testing"

func TestVersionsForgetRemovedNodes(t *testing.T) {
	t.Parallel()
	s, v := newTest(t, 4), version("web", 0)
	q := Query{Version: v, Assignment: assign(v, 3), Now: start}
	d := mustPlace(t, s, q)
	s.Sent(d)
	s.Done(d, Outcome{Health: Failed}, start)
	s.SetWarm(nodeID(3), v.Hash, true)
	s.SetNodes(members(3))
	if f := s.function(v.Hash); len(f.estimates)+len(f.warm)+f.outliers.Ejections() > 0 {
		t.Errorf("estimates %v, warm nodes %v, outliers %v", f.estimates, f.warm, f.outliers)
	}
}
