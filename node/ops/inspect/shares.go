package inspect

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// heldShares reports the functions whose maxConcurrency is partly with a node that is down.
func (in *Inspector) heldShares(view *state.View, nodes []query.Result[nodeStatus]) (alerts []wire.Alert) {
	for _, n := range nodes {
		for _, release := range n.Reply.Releases {
			r := view.Reservation(release.Function)
			held := r.Of(release.Node).Releasing
			if held == 0 || in.cluster.Alive(release.Node) {
				continue
			}
			name := string(release.Node)
			if m := view.Member(release.Node); m != nil {
				name = m.Name
			}
			alert := wire.Alert{
				Severity: wire.Warning,
				Text: fmt.Sprintf("%s waits another %v for its share of maxConcurrency (%d) on %s, which is down but may still run calls",
					release.Function, release.Left.Round(time.Second), held, name),
				Remedy: fmt.Sprintf("if that machine is off, run `covey node free-shares %s`", name),
			}
			if !slices.ContainsFunc(r.Shares, func(p state.ReservedShare) bool { return p.Share > 0 }) {
				alert.Severity = wire.Critical
			}
			alerts = append(alerts, alert)
		}
	}
	slices.SortFunc(alerts, func(a, b wire.Alert) int { return strings.Compare(a.Text, b.Text) })
	return alerts
}
