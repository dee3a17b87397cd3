package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

func queues(r *request) (*page, error) {
	var d part[[]queueRow]
	load(r, &d, r.queues)
	r.loading.Wait()
	var dead, waiting uint64
	for _, q := range d.V {
		dead = dead + q.Dead
		waiting = waiting + q.Ready
	}
	p := &page{template: "queues", Section: "Queues", Command: "covey dlq list", Data: d}
	p.Title = fmt.Sprintf("%s waiting, and %s.", plural(waiting, "message"), plural(dead, "dead letter"))
	if d.Err != nil {
		p.Title = "The queues are unavailable."
		p.Tone = "bad"
	} else if dead > 0 {
		p.Tone = "warn"
	}
	return p, nil
}

func deadLetters(r *request) (*page, error) {
	q := queueRow{r.PathValue("app"), wire.QueueStatus{Kind: r.PathValue("kind"), Name: r.PathValue("name")}}
	letters, err := r.api.Browse(r.Context(), q.App, q.Kind, q.Name, client.BrowseQuery{Dead: true, Max: 20})
	p := &page{template: "letters", Section: "Queues", Title: fmt.Sprintf("Dead letters of %s/%s", q.Kind, q.Name), Data: map[string]any{"Queue": q, "Letters": letters}}
	if word().MatchString(q.App) && word().MatchString(q.Kind) && word().MatchString(q.Name) {
		p.Command = fmt.Sprintf("covey dlq list %s/%s --app %s", q.Kind, q.Name, q.App)
	}
	return p, err
}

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
	}
	d.Traffic.load(r, "", "")
	load(r, &d.Status, func(ctx context.Context) (wire.Status, error) { return value(r.api.Status(ctx)) })
	load(r, &d.Nodes, r.api.Nodes)
	r.loading.Wait()
	byName := map[string]*warmRow{}
	d.Columns = first(d.Nodes.V, 32)
	for i, n := range d.Columns {
		d.CPU = append(d.CPU, d.Traffic.cpuChart(n.Name))
		for _, l := range n.Functions {
			row := cmp.Or(byName[l.App+"/"+l.Function], &warmRow{App: l.App, Name: l.Function, Cells: make([]wire.Load, len(d.Columns))})
			row.Cells[i].Instances += l.Instances
			row.Cells[i].InFlight += l.InFlight
			row.instances += l.Instances
			byName[l.App+"/"+l.Function] = row
		}
	}
	d.Warm = first(slices.SortedFunc(maps.Values(byName), func(a, b *warmRow) int {
		return cmp.Or(cmp.Compare(b.instances, a.instances), cmp.Compare(a.App, b.App), cmp.Compare(a.Name, b.Name))
	}), 100)
	s := d.Status.V
	p := &page{template: "nodes", Section: "Nodes", Command: "covey node list", Data: &d}
	p.Title = fmt.Sprintf("%d of %s up; tolerates %s.", s.Alive, plural(len(d.Nodes.V), "node"), plural(s.FaultTolerance, "failure"))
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
	query := wire.AuditQuery{Actor: r.Form.Get("actor"), Object: r.Form.Get("object"), Limit: 100}
	query.Before, _ = strconv.ParseUint(r.Form.Get("before"), 10, 64) // 0 means the newest
	records, err := r.api.Audit(r.Context(), query)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(records.Items, func(a, b wire.AuditRecord) int { return cmp.Compare(b.Seq, a.Seq) })
	query.Before = 0
	if records.More {
		query.Before = records.Items[len(records.Items)-1].Seq
	}
	return &page{template: "activity", Section: "Activity", Command: "covey cluster audit", Title: "Who changed what", Data: map[string]any{"Query": query, "Records": records.Items}}, nil
}

// usageRow is a function's usage this month.
type usageRow struct {
	App, Function   string
	Calls, Traffic  uint64
	GBSeconds, Cost float64
}

func usage(r *request) (*page, error) {
	var d struct {
		Report part[wire.UsageReport]
		Apps   part[[]wire.App]
		Rows   []*usageRow
		// The prices default to AWS Lambda's for x86 in us-east-1.
		PerGBSecond, PerMillion string
	}
	d.PerGBSecond = cmp.Or(r.Form.Get("gb-second"), "0.0000166667")
	d.PerMillion = cmp.Or(r.Form.Get("million"), "0.20")
	perGBSecond, _ := strconv.ParseFloat(d.PerGBSecond, 64) // the form accepts only numbers
	perMillion, _ := strconv.ParseFloat(d.PerMillion, 64)
	now := r.now.UTC()
	load(r, &d.Report, func(ctx context.Context) (wire.UsageReport, error) {
		return value(r.api.Usage(ctx, wire.UsageQuery{Since: time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, time.UTC)}))
	})
	load(r, &d.Apps, r.api.Apps)
	r.loading.Wait()
	byName := map[string]*usageRow{}
	total := usageRow{}
	for _, hour := range d.Report.V.Rows {
		row := cmp.Or(byName[hour.App+"/"+hour.Function], &usageRow{App: hour.App, Function: hour.Function})
		byName[hour.App+"/"+hour.Function] = row
		for _, sum := range []*usageRow{row, &total} {
			sum.Calls = sum.Calls + hour.Invocations
			sum.Traffic = sum.Traffic + hour.NetworkBytesIn + hour.NetworkBytesOut
			sum.GBSeconds += float64(hour.MemoryMiBMS) / 1024 / 1000
			sum.Cost = sum.GBSeconds*perGBSecond + float64(sum.Calls)*perMillion/1e6
		}
	}
	d.Rows = slices.SortedFunc(maps.Values(byName), func(a, b *usageRow) int {
		return cmp.Or(cmp.Compare(b.Cost, a.Cost), cmp.Compare(a.Function, b.Function))
	})
	p := &page{template: "usage", Section: "Usage", Command: "covey app usage", Title: "Usage", Data: &d}
	if d.Report.Err == nil {
		p.Title = fmt.Sprintf("%s in %s, worth %.2f at these prices.", plural(total.Calls, "call"), now.Month(), total.Cost)
	}
	return p, nil
}
