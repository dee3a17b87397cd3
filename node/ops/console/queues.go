package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client/wire"
)

// queueRow is a queue of any app.
type queueRow struct {
	App string
	wire.QueueStatus
	// Trigger consumes the queue, and Function handles its messages. Either may be missing.
	Trigger  *wire.Trigger
	Function string
	// Connection is set if the events come from another server. Lag of the ready ones wait there, and Problem says what keeps them.
	Connection, Problem string
	Lag                 uint64
}

// Path returns KIND/NAME.
func (q queueRow) Path() string { return q.Kind + "/" + q.Name }

// Waiting counts its waiting messages, whether or not they are due.
func (q queueRow) Waiting() uint64 { return q.Ready + q.Delayed }

// failures says what its dead letters mean.
func (q queueRow) failures() string {
	if q.Kind == "run" {
		return fmt.Sprintf("%s/%s has %s.", q.App, q.Name, plural(q.Dead, "failed execution"))
	}
	return fmt.Sprintf("%s in %s has %s.", q.Path(), q.App, plural(q.Dead, "dead letter"))
}

// Paused reports whether its trigger is paused.
func (q queueRow) Paused() bool { return q.Trigger != nil && q.Trigger.Paused || q.HeldBy == "paused" }

// Held says what keeps the waiting messages from running, or returns "".
func (q queueRow) Held() string {
	switch {
	case q.Paused():
		return "its trigger is paused"
	case q.Problem != "":
		return q.Problem
	case q.Ready > 0 && q.Kind == "queue" && q.Trigger == nil:
		return "no trigger consumes it"
	}
	return q.Hold
}

// Remedy says what to do about Held.
func (q queueRow) Remedy() string {
	switch {
	case q.Paused():
		return "Resume the trigger."
	case q.Problem != "":
		return fmt.Sprintf("See `covey connection show %s/%s`.", q.App, q.Connection)
	case q.Ready > 0 && q.Kind == "queue" && q.Trigger == nil:
		return "Unless a program receives its messages, give a function a `queue` trigger for it."
	}
	return map[string]string{
		"concurrency": "If what the function calls allows more, raise the trigger's `maxConcurrency` or the function's `maxInstances`, and deploy.",
		"rate":        "If what the function calls allows more, raise its `rate`, and deploy.",
		"groups":      "To let each group do more, raise the trigger's `perGroup` limits, and deploy.",
		"window":      "Give what the function calls more capacity. If it has enough, set `maxConcurrency` and `adaptive: false` on the trigger.",
		"nodes":       "If the nodes are busy, add one. If a message with a key keeps failing, fix or delete it.",
	}[q.HeldBy]
}

// queues returns the queues of some apps, the most troubled first.
func (r *request) queues(ctx context.Context, apps []string) ([]queueRow, error) {
	byApp := make([][]queueRow, len(apps))
	var loading errgroup.Group
	loading.SetLimit(8)
	for i, app := range apps {
		loading.Go(func() (err error) {
			byApp[i], err = r.queuesOf(ctx, app)
			return err
		})
	}
	err := loading.Wait()
	all := slices.Concat(byApp...)
	slices.SortStableFunc(all, func(a, b queueRow) int {
		return cmp.Or(cmp.Compare(b.Dead, a.Dead), cmp.Compare(b.Waiting(), a.Waiting()))
	})
	return all, err
}

func (r *request) queuesOf(ctx context.Context, app string) (rows []queueRow, _ error) {
	backlog, err := r.api.Backlog(ctx, app)
	if err != nil {
		return nil, err
	}
	at := map[string]int{}
	for i, q := range backlog.Queues {
		rows = append(rows, queueRow{App: app, QueueStatus: q})
		at[rows[i].Path()] = i
	}
	connections, badConnections := r.api.Connections(ctx, app)
	for _, c := range connections {
		for _, user := range c.UsedBy {
			kind, name, _ := strings.Cut(strings.Replace(user.Name, "/"+app+"/", "/", 1), "/")
			if kind != "trigger" && kind != "queue" {
				continue
			}
			if _, listed := at[kind+"/"+name]; !listed { // only its dead letters are in the cluster
				at[kind+"/"+name] = len(rows)
				rows = append(rows, queueRow{App: app, QueueStatus: wire.QueueStatus{Kind: kind, Name: name}})
			}
			row := &rows[at[kind+"/"+name]]
			row.Connection, row.Lag, row.Problem = c.Name, user.Lag, cmp.Or(user.Error, c.Error)
		}
	}
	triggers, err := r.api.Triggers(ctx, app, "")
	consumers := consumersOf(triggers)
	for i := range rows {
		rows[i].consumedBy(consumers)
	}
	return rows, cmp.Or(err, badConnections)
}

// consumersOf returns the triggers by the KIND/NAME of their queues.
func consumersOf(triggers []wire.Trigger) map[string]*wire.Trigger {
	consumers := map[string]*wire.Trigger{}
	for i, t := range triggers {
		consumers[queueOf(t)] = &triggers[i]
	}
	return consumers
}

// queueOf returns the KIND/NAME of a trigger's queue.
func queueOf(t wire.Trigger) string {
	switch function, _, _ := strings.Cut(t.Function, ":"); {
	case t.Async:
		return "async/" + function
	case t.Queue != "":
		return "queue/" + t.Queue
	}
	return "trigger/" + t.Name
}

func (q *queueRow) consumedBy(consumers map[string]*wire.Trigger) {
	if q.Trigger = consumers[q.Path()]; q.Trigger != nil {
		q.Function, _, _ = strings.Cut(q.Trigger.Function, ":")
	} else if q.Kind == "async" || q.Kind == "run" {
		q.Function = q.Name
	}
}

func queues(r *request) (*page, error) {
	apps, err := r.apps()
	if err != nil {
		return nil, err
	}
	var d struct {
		Rows  part[[]queueRow]
		Pager pager
	}
	load(r, &d.Rows, func(ctx context.Context) ([]queueRow, error) { return r.queues(ctx, apps) })
	r.loading.Wait()
	var dead, waiting, delayed uint64
	for _, q := range d.Rows.V {
		dead += q.Dead
		waiting += q.Waiting()
		delayed += q.Delayed
	}
	d.Rows.V, d.Pager = pageOf(r.params, d.Rows.V)
	p := &page{template: "queues", Section: "Queues", Command: covey("queue backlog").inEach(apps), Data: &d}
	later := ""
	if delayed > 0 {
		later = fmt.Sprintf(" (%s delayed or retrying)", number(delayed))
	}
	p.Title = fmt.Sprintf("%s waiting%s, and %s.", plural(waiting, "message"), later, plural(dead, "dead letter"))
	if d.Rows.Err != nil {
		p.Title, p.Tone = "The queues are unavailable.", "bad"
	} else if dead > 0 {
		p.Tone = "warn"
	}
	return p, nil
}

// queueData is what a queue's page shows.
type queueData struct {
	Work   work
	Queue  part[queueRow]
	Depths part[[]wire.Depth]
	Period traffic
}

// Charts returns those of the queue's length and of its oldest message. The last step includes the present.
func (d *queueData) Charts() []chart {
	q, t := d.Queue.V, &d.Period
	present := wire.Depth{Start: t.now, Unfinished: q.Waiting() + q.Leased}
	if !q.Oldest.IsZero() {
		present.Oldest = wire.Duration(max(t.now.Sub(q.Oldest), time.Millisecond))
	}
	lengths, oldest := make([]uint64, len(t.starts())), make([]float64, len(t.starts()))
	for _, depth := range append(d.Depths.V, present) {
		if i := int(depth.Start.Sub(t.query.Since) / t.query.Step); !depth.Start.Before(t.query.Since) && i < len(lengths) {
			lengths[i], oldest[i] = max(lengths[i], depth.Unfinished), max(oldest[i], depth.Oldest.Seconds())
		}
	}
	return []chart{
		{"Unfinished", number(present.Unfinished) + " now", t.draw("count", []string{"messages"}, lengths)},
		{"Oldest", duration(present.Oldest), t.draw("age", []string{"age"}, oldest)},
	}
}

func queue(r *request) (*page, error) {
	app, kind, name := r.PathValue("app"), r.PathValue("kind"), r.PathValue("name")
	d := &queueData{}
	if redirect, err := r.loadWork(&d.Work, app, kind+"/"+name); redirect != nil || err != nil {
		return redirect, err
	}
	d.Period.choose(r)
	load(r, &d.Depths, func(ctx context.Context) ([]wire.Depth, error) { return r.api.Depths(ctx, app, kind, name) })
	load(r, &d.Queue, func(ctx context.Context) (queueRow, error) {
		rows, err := r.queuesOf(ctx, app)
		rows = append(rows, queueRow{App: app, QueueStatus: wire.QueueStatus{Kind: kind, Name: name}}) // it may never have had a message
		return rows[slices.IndexFunc(rows, func(q queueRow) bool { return q.Kind == kind && q.Name == name })], err
	})
	r.loading.Wait()
	sel := d.Work.Query.Selector
	p := &page{template: "queue", Section: "Queues", Data: d}
	switch {
	case sel.Status == "failed":
		p.Command = covey("dlq list", kind+"/"+name).flags("app", app, "group", sel.Group, "cause", sel.Cause)
	case kind == "async":
		sel.Function = name
		p.Command = covey("invocation list --async").selecting(app, sel)
	default:
		p.Command = covey("queue peek", kind+"/"+name).flags("app", app, "group", sel.Group, "cause", sel.Cause)
	}
	p.Title, p.Tone = d.Work.headline()
	if lag := d.Queue.V.Lag; lag > 0 {
		p.Title = fmt.Sprintf("%s waiting on %s. Here: %s", number(lag), d.Queue.V.Connection, strings.ToLower(p.Title[:1])+p.Title[1:])
	}
	return p, d.Work.finish()
}
