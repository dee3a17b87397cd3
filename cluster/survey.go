package cluster

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// surveyTimeout is how long Survey waits for a node.
const surveyTimeout = 5 * time.Second

// Survivor is a running member, as it describes itself to a stopped node.
type Survivor struct {
	*state.Member
	// HasKeys is set if it claims to have the CA key and the sealing key.
	HasKeys bool
	// Groups has its position in each Raft group, by name.
	Groups map[string]*clusterpb.GroupPosition
}

// Survey returns those permanent members of a view that respond to the stopped node self. It blocks for a few
// seconds if any does not.
func Survey(ctx context.Context, cfg Config, view *state.View, self state.NodeID) ([]Survivor, error) {
	conn, end, err := Survivors(cfg, view)
	if err != nil {
		return nil, err
	}
	defer func() { _ = end() }() // they only read
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	members := slices.DeleteFunc(view.PermanentMembers(), func(m *state.Member) bool { return m.ID == self })
	found := make([]Survivor, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			to, err := conn(ctx, m.ID)
			if err != nil {
				return
			}
			if res, err := clusterpb.NewControlServiceClient(to).Check(ctx, &clusterpb.CheckRequest{Challenge: []byte(rand.Text())}); err == nil {
				found[i] = Survivor{m, len(res.GetProof()) > 0, res.GetGroups()}
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(found, func(s Survivor) bool { return s.Member == nil }), nil
}
