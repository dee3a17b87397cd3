package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/node/nodepb"
	"github.com/covey-dev/covey/node/telemetry/history"
)

func (n *Node) openHistory(context.Context) error {
	n.history = history.New(history.Config{
		Dir: filepath.Join(n.cfg.DataDir, "history"), Now: n.cfg.Clock.Now, Logger: n.log,
		Sample: func(since uint64) ([]invoke.VersionTraffic, uint64) { return n.path.Traffic().Sample(since) },
		Exists: func(key state.VersionKey) bool { return n.cluster.View().Version(key) != nil },
		Created: func(key state.FunctionKey) time.Time {
			if f := n.cluster.View().Function(key.App, key.Name); f != nil {
				return f.Created
			}
			return time.Time{}
		},
	})
	return nil
}

// History implements nodepb.QueryServer.
func (q *peerServer) History(_ context.Context, req *nodepb.HistoryRequest) (*nodepb.HistoryReply, error) {
	var query wire.HistoryQuery
	if err := json.Unmarshal(req.GetQuery(), &query); err != nil {
		return nil, err
	}
	part, err := json.Marshal(q.node.history.Query(query))
	return &nodepb.HistoryReply{Part: part}, err
}

// History implements management.Operations.
func (o operations) History(ctx context.Context, query wire.HistoryQuery) wire.History {
	n := o.node
	query.Since = cmp.Or(query.Since, n.cfg.Clock.Now().Add(-time.Hour))
	text, _ := json.Marshal(query) // its time was parsed from RFC 3339
	var mu sync.Mutex              // guards parts and answered
	var parts []history.Part
	answered, alive := map[state.NodeID]bool{}, n.alive()
	n.ask(ctx, func(ctx context.Context, m *state.Member, q peerClient) error {
		if !alive[m.ID] && m.ID != n.cluster.ID() {
			return nil
		}
		var part history.Part
		reply, err := q.History(ctx, &nodepb.HistoryRequest{Query: text})
		if err := errors.Join(err, json.Unmarshal(reply.GetPart(), &part)); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		parts, answered[m.ID] = append(parts, part), true
		return nil
	})
	out := history.Merge(parts)
	for _, m := range n.cluster.View().Members() {
		if !answered[m.ID] {
			out.Missing = append(out.Missing, m.Name)
		}
	}
	return out
}

// failingVersions reports the worst of the failing versions that an alias points to.
func (n *Node) failingVersions(ctx context.Context) (alerts []wire.Alert) {
	now := n.cfg.Clock.Now()
	rows := operations{n}.History(ctx, wire.HistoryQuery{Since: now.Add(-5 * time.Minute)}).Rows
	slices.SortStableFunc(rows, func(a, b wire.HistoryRow) int { return cmp.Compare(b.Errors, a.Errors) })
	for _, r := range rows {
		f, number := n.cluster.View().Function(state.AppName(r.App), state.FunctionName(r.Function)), state.VersionNumber(r.Version)
		if f == nil || !f.Aliased(number) || !r.Failing() || len(alerts) == 5 {
			continue
		}
		a := wire.Alert{
			Severity: wire.Critical, Text: fmt.Sprintf("%s:%d failed %d of %d calls in the last five minutes", f.Key(), number, r.Errors, r.Calls),
			Remedy: fmt.Sprintf("see `covey invocation list %s --failed`", f.Key()),
		}
		if live := f.Alias(state.Live); live.Version == number && len(f.Versions) > 1 && now.Sub(live.Updated) < time.Hour {
			a.Remedy += fmt.Sprintf("; it went live within the last hour, so consider `covey rollback %s`", f.Key())
		}
		alerts = append(alerts, a)
	}
	return alerts
}
