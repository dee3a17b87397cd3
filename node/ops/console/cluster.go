package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// warmRow is a row of the map of warm instances, with a cell per node.
type warmRow struct {
	App, Name string
	Cells     []wire.Load
	instances int
}

func nodes(r *request) (*page, error) {
	var d struct {
		Status part[wire.Status]
		Nodes  part[[]wire.NodeStatus]
		// Columns are the nodes on the map.
		Columns []wire.NodeStatus
		Warm    []*warmRow
		Traffic traffic
		CPU     []chart
		Pager   pager
	}
	d.Traffic.load(r, "", "")
	load(r, &d.Status, func(ctx context.Context) (wire.Status, error) { return value(r.api.Status(ctx)) })
	load(r, &d.Nodes, r.api.Nodes)
	r.loading.Wait()
	byName := map[string]*warmRow{}
	d.Columns = first(d.Nodes.V, 32)
	for i, n := range d.Columns {
		if !slices.Contains(d.Traffic.Steps.V.Missing, n.Name) { // only a node itself has its figures
			d.CPU = append(d.CPU, d.Traffic.cpuChart(n.Name))
		}
		for _, l := range n.Functions {
			row := cmp.Or(byName[l.App+"/"+l.Function], &warmRow{App: l.App, Name: l.Function, Cells: make([]wire.Load, len(d.Columns))})
			row.Cells[i].Instances += l.Instances
			row.Cells[i].InFlight += l.InFlight
			row.instances += l.Instances
			byName[l.App+"/"+l.Function] = row
		}
	}
	d.Warm, d.Pager = pageOf(r.params, slices.SortedFunc(maps.Values(byName), func(a, b *warmRow) int {
		return cmp.Or(cmp.Compare(b.instances, a.instances), cmp.Compare(a.App, b.App), cmp.Compare(a.Name, b.Name))
	}))
	s := d.Status.V
	p := &page{template: "nodes", Section: "Nodes", Command: "covey node list", Data: &d}
	drained := ""
	switch n := len(slices.DeleteFunc(slices.Clone(d.Nodes.V), func(n wire.NodeStatus) bool { return !n.Alive || !n.Draining })); {
	case n > 0 && n >= s.Alive:
		drained, p.Tone = ", but all are draining, so none takes calls", "bad"
	case n > 0:
		drained, p.Tone = fmt.Sprintf(", %d of them draining", n), "warn"
	}
	p.Title = fmt.Sprintf("%d of %s up%s; tolerates %s.", s.Alive, plural(len(d.Nodes.V), "node"), drained, plural(s.FaultTolerance, "failure"))
	if s.ZoneMayFail {
		p.Title += " Any one zone may fail."
	} else if s.Zones > 0 {
		p.Title += " No zone may fail."
	}
	if d.Status.Err != nil {
		p.Title = "Nodes"
	} else if !s.Quorum {
		p.Title = fmt.Sprintf("%d of %s up, which is no quorum.", s.Alive, plural(len(d.Nodes.V), "node"))
		p.Tone = "bad"
	} else if slices.ContainsFunc(d.Nodes.V, func(n wire.NodeStatus) bool { return !n.Alive && n.Role != wire.RoleEphemeral }) {
		p.Tone = "bad"
	}
	return p, d.Nodes.Err
}

func activity(r *request) (*page, error) {
	query := wire.AuditQuery{App: r.params.Get("app"), Text: strings.TrimSpace(r.params.Get("search")), Before: r.params.number("after"), Limit: rowsPerPage}
	records, err := r.api.Audit(r.Context(), query)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(records.Items, func(a, b wire.AuditRecord) int { return cmp.Compare(b.Seq, a.Seq) })
	next := ""
	if records.More {
		next = fmt.Sprint(records.Items[len(records.Items)-1].Seq)
	}
	return &page{
		template: "activity", Section: "Activity", Command: covey("cluster audit").flags("app", query.App, "contains", query.Text), Title: "Who changed what",
		Data: map[string]any{"Records": records.Items, "Pager": r.params.pagesUpTo(next)},
	}, nil
}
