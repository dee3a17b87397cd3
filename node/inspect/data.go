package inspect

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
)

// copies is the result of asking the leader about the blobs.
type copies struct {
	blob.Census
	err error
}

func (in *Inspector) copies(ctx context.Context) (c copies) {
	c.Census, c.err = in.cfg.Blobs.Copies(ctx, clusterstore.Summary)
	return c
}

// addTo lowers a status's tolerance to that of the blobs, and returns their problems.
func (c copies) addTo(s *wire.Status, view *state.View) (problems []wire.Alert) {
	add := func(severity, remedy, format string, args ...any) {
		problems = append(problems, wire.Alert{Severity: severity, Text: fmt.Sprintf(format, args...), Remedy: remedy})
	}
	for _, m := range view.Members() {
		if m.Leaving {
			name := view.NodeNames([]string{string(m.ID)})[0]
			text := name + " is being deleted"
			if left := c.Stranded[string(m.ID)]; left > 0 {
				text += fmt.Sprintf(", with %d blobs left to move", left)
			}
			add(wire.Warning, fmt.Sprintf("if that was interrupted, run `covey node delete %s` again, or `covey node resume %[1]s`", name), "%s", text)
		}
	}
	quorums := s.FaultTolerance
	s.ZoneMayFail = s.ZoneMayFail && c.ZoneMayFail
	if s.FaultTolerance = min(quorums, c.Tolerance); c.err != nil || c.Outdated {
		if quorums > 0 {
			add(wire.Warning, "if this lasts, run `covey lost list` for the reason", "the copies of blobs have not been counted yet, so no node should fail")
		}
		return problems
	}
	s.Data = &wire.DataStatus{Blobs: c.Blobs, Copies: c.Wanted, UnderReplicated: c.Short, Repaired: c.Copied, Unavailable: c.Unavailable, Lost: c.Lost}
	if view.BlobStore() != nil {
		s.Data.Copies = 0
	}
	names := func(ids []string) string { return fmt.Sprintf("%.200s", strings.Join(view.NodeNames(ids), ", ")) }
	if c.Lost > 0 {
		add(wire.Critical, "see `covey lost list`; upload the data again, or run `covey lost delete`", "%d blobs are lost: no node has a copy", c.Lost)
	}
	if c.Unavailable > 0 {
		add(wire.Critical, "start the nodes that are down; `covey lost list` names the data", "%d blobs are unavailable: no reachable node has a copy", c.Unavailable)
	}
	switch short := fmt.Sprintf("%d of %d blobs have fewer than %d copies", c.Short, c.Blobs, c.Wanted); {
	case c.Failure != "":
		add(wire.Warning, "check its disk and its log", "%s cannot copy blobs: %s", names([]string{c.Failing}), c.Failure)
	case c.Short == 0, c.Lasting == 0 && c.Tolerance >= quorums: // writes in progress
	case len(c.Full) > 0:
		add(wire.Warning, "free some disk space there, or join another node", "%s, and there is no room on %s", short, names(c.Full))
	case view.MemberCount()-len(c.Unreachable) < c.Wanted:
		add(wire.Warning, "start "+names(c.Unreachable)+", or join another node", "%s", short)
	default:
		add(wire.Warning, "keep all nodes running until repair has made them", "%s", short)
	}
	return problems
}

// measurement is what the leader exports as metrics.
type measurement struct {
	blob.Census
	tolerance int
}

// Measure keeps the metrics of the cluster's fault tolerance up to date, until ctx is done. Run it
// on the leader.
func (in *Inspector) Measure(ctx context.Context, interval time.Duration) {
	defer in.measured.Store(nil)
	for backoff.Sleep(ctx, interval) {
		asking, cancel := context.WithTimeout(ctx, query.Timeout)
		var s wire.Status
		in.quorums(asking, &s)
		cancel()
		census, _ := in.cfg.Blobs.LastCensus() // without one, no node may fail
		in.measured.Store(&measurement{census, min(s.FaultTolerance, census.Tolerance)})
	}
}

func measures() (tolerance, blobs *prometheus.Desc) {
	return prometheus.NewDesc("covey_fault_tolerance", "How many more nodes may fail without the loss of a quorum or of data. Only the control leader reports it.", nil, nil),
		prometheus.NewDesc("covey_blob_referenced", "Blobs in use, by state: healthy, under_replicated, unavailable or lost. Only the control leader reports them.", []string{"state"}, nil)
}

// Describe implements prometheus.Collector.
func (in *Inspector) Describe(to chan<- *prometheus.Desc) {
	tolerance, blobs := measures()
	to <- tolerance
	to <- blobs
}

// Collect implements prometheus.Collector. It does not block.
func (in *Inspector) Collect(to chan<- prometheus.Metric) {
	m := in.measured.Load()
	if m == nil {
		return
	}
	tolerance, blobs := measures()
	to <- prometheus.MustNewConstMetric(tolerance, prometheus.GaugeValue, float64(m.tolerance))
	for state, n := range map[string]int{
		"healthy": m.Blobs - m.Short - m.Unavailable - m.Lost, "under_replicated": m.Short, "unavailable": m.Unavailable, "lost": m.Lost,
	} {
		to <- prometheus.MustNewConstMetric(blobs, prometheus.GaugeValue, float64(n), state)
	}
}

// checkCopies adds the finding about the blobs, which concerns the whole cluster.
func (in *Inspector) checkCopies(ctx context.Context, r *report) {
	ctx, cancel := context.WithTimeout(ctx, query.Timeout)
	defer cancel()
	s := wire.Status{FaultTolerance: min(1, in.cluster.View().MemberCount()-1)}
	problems := in.copies(ctx).addTo(&s, in.cluster.View())
	for _, p := range problems {
		result := wire.ResultWarning
		if p.Severity == wire.Critical {
			result = wire.ResultFailed
		}
		r.add("data", p.Text, true, result, p.Remedy)
	}
	if len(problems) == 0 {
		r.add("data", s.Data.String(), false, "", "")
	}
}
