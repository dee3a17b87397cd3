package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the actions on calls and on the messages of queues. Their counts move all the time, so an answer counts
// unless it would now affect more than the dialog has said.

// errCounting means that a dialog cannot say yet how many it would affect. It is over within seconds.
var errCounting = errors.New("nothing was changed, because Covey is still counting the calls; try again in a moment")

// count surveys what an action would affect.
func (r *request) count(q wire.SurveyQuery) (*wire.Survey, error) {
	found, err := r.api.Survey(r.Context(), r.params.Get("app"), q)
	if err == nil && found.Counting {
		return nil, errCounting
	}
	return found, err
}

// affecting makes the dialog's answer hold for up to n.
func (d *dialog) affecting(n uint64) *dialog {
	d.Seen = fmt.Sprint(n)
	d.covers = func(seen string) bool {
		confirmed, _ := strconv.ParseUint(seen, 10, 64) // anything else covers nothing
		return n <= confirmed
	}
	return d
}

// describe lists a selector's filters, for the end of a sentence.
func describe(s wire.Selector) (text string) {
	for _, filter := range [][2]string{
		{" of %s", s.Function},
		{" in the group “%s”", s.Group},
		{" with the error type %s", s.ErrorType},
		{" with the cause “%s”", s.Cause},
		{" since %s", stamp(s.Since)},
		{" before %s", stamp(s.Until)},
	} {
		if filter[1] != "" {
			text += fmt.Sprintf(filter[0], filter[1])
		}
	}
	return text
}

const retryEffect = "Each gets new attempts, and keeps its ID. Unless the cause is fixed, it will fail again."

// mapWarning says if a running map would run some of the selected calls a second time.
func (r *request) mapWarning(app string, s wire.Selector) string {
	running, _ := r.runningMaps(r.Context(), app) // the dialog is right without it
	for _, g := range running {
		if g.Failed > 0 && (s.Group == "" || s.Group == g.Group.Group) && (s.Function == "" || s.Function == g.Map.Function) {
			return fmt.Sprintf("The map %s is running, and retries its inputs itself. Those that you retry may run twice.", g.Group.Group)
		}
	}
	return ""
}

func planRetry(r *request) (*dialog, error) {
	app := r.params.Get("app")
	sel, err := selectorOf(r.params)
	if err != nil {
		return nil, err
	}
	sel.Status = "" // only failed calls can be retried
	d := &dialog{Verb: "Retry", Effect: retryEffect, Back: to(link("calls"), "app", app)}
	if id := r.params.Get("id"); id != "" {
		call, err := r.findCall(r.Context(), app, id)
		if err != nil {
			return nil, err
		}
		if call.Status != "failed" || call.Queue == "" || call.Seq != r.params.number("seq") {
			return nil, stale("the call has been retried or discarded; it is %s now", call.Status)
		}
		d.Question, d.Warning = fmt.Sprintf("Retry the call %s of %s/%s?", id, app, call.Function), r.mapWarning(app, wire.Selector{Function: call.Function, Group: call.Group})
		sel = wire.Selector{ID: id}
	} else {
		found, err := r.count(wire.SurveyQuery{Selector: sel})
		if err != nil {
			return nil, err
		}
		if found.DeadLetters == 0 {
			return nil, stale("no call%s is left to retry", describe(sel))
		}
		d.Question, d.Warning = fmt.Sprintf("Retry %s%s in app %s?", plural(found.DeadLetters, "failed call"), describe(sel), app), r.mapWarning(app, sel)
		d.affecting(found.DeadLetters)
	}
	d.Command = covey("invocation redrive").selecting(app, sel).flags("id", sel.ID)
	d.run = func(ctx context.Context) (string, error) {
		n, err := r.api.RedriveInvocations(ctx, app, sel)
		return "Retried " + plural(n, "call") + ".", err
	}
	return d, nil
}

func planCancel(r *request) (*dialog, error) {
	app := r.params.Get("app")
	d := &dialog{Verb: "Cancel them", Effect: "A call that waits never runs, and one that runs is stopped. This cannot be undone.", Back: to(link("calls"), "app", app)}
	if id := r.params.Get("id"); id != "" {
		call, err := r.findCall(r.Context(), app, id)
		if err != nil {
			return nil, err
		}
		if call.Cancelling {
			return nil, stale("the call has been cancelled, and its handler is stopping")
		}
		began := call.Status == "running" && r.params.Get("status") != "running"
		if began || call.Queue == "" || call.Status == "failed" {
			return nil, stale("the call's status is %s now", call.Status)
		}
		d.Verb, d.Question = "Cancel the call", fmt.Sprintf("Cancel the %s call %s of %s/%s?", call.Status, id, app, call.Function)
		d.Command = covey("invocation cancel").flags("app", app).operand(id)
		d.run = func(ctx context.Context) (string, error) {
			return "Cancelled 1 call.", r.api.CancelInvocation(ctx, app, id)
		}
		return d, nil
	}
	sel, err := selectorOf(r.params)
	if err != nil {
		return nil, err
	}
	which := cmp.Or(sel.Status, "unfinished")
	filters := describe(sel)
	// The calls that have arrived since the page was drawn stay. Those before can only come and go between waiting and running.
	if drawn, _ := r.params.time("drawn"); drawn.IsZero() {
		return nil, stale("its link has no time")
	} else if sel.Until.IsZero() || drawn.Before(sel.Until) {
		sel.Until = drawn
	}
	found, err := r.count(wire.SurveyQuery{Selector: sel})
	if err != nil {
		return nil, err
	}
	n := found.Count(sel.Status)
	if sel.Status == "" {
		n = found.Count("waiting") + found.Count("running")
	}
	if n == 0 {
		return nil, stale("no %s call%s is left from that time", which, filters)
	}
	d.Question = fmt.Sprintf("Cancel %s%s in app %s?", plural(n, which+" call"), filters, app)
	d.Effect += " Calls that have arrived since you saw the list stay."
	d.Command = covey("invocation cancel").selecting(app, sel)
	d.run = func(ctx context.Context) (string, error) {
		n, err := r.api.CancelInvocations(ctx, app, sel)
		return "Cancelled " + plural(n, "call") + ".", err
	}
	return d.affecting(n), nil
}

// queueTarget is the queue that an action names.
type queueTarget struct{ app, path, kind, name string }

func (r *request) queueTarget() queueTarget {
	q := queueTarget{app: r.params.Get("app"), path: r.params.Get("queue")}
	q.kind, q.name, _ = strings.Cut(q.path, "/")
	return q
}

func (q queueTarget) link() string { return link("queues", q.app, q.kind, q.name) }

// openMessage returns the message that an action names, or says that the page was out of date.
func (r *request) openMessage(q queueTarget, dead bool) (*wire.StoredEvent, error) {
	m, err := r.findMessage(r.Context(), q.app, q.kind, q.name, r.params.number("seq"))
	switch {
	case err != nil && statusOf(err) == http.StatusNotFound:
		return nil, stale("%s", reason(err))
	case err == nil && (m.State == "dead" != dead || m.State == "leased"):
		return nil, stale("the message is %s now", strings.Replace(m.State, "leased", "running", 1))
	}
	return m, err
}

// letterQueues returns the queue that an action names. Without one, it returns those with the dead letters of the app's calls.
func (r *request) letterQueues() (all []queueTarget, _ error) {
	named := r.queueTarget()
	if named.path != "" {
		return []queueTarget{named}, nil
	}
	rows, err := r.queuesOf(r.Context(), named.app)
	for _, q := range rows {
		if function := r.params.Get("function"); q.Kind == "async" && q.Dead > 0 && (function == "" || function == q.Name) {
			all = append(all, queueTarget{q.App, q.Path(), q.Kind, q.Name})
		}
	}
	return all, err
}

// selectLetters returns the dead letters that an action names: their queues, what selects them in each, and their number.
func (r *request) selectLetters() (queues []queueTarget, in wire.Selection, n uint64, _ error) {
	candidates, err := r.letterQueues()
	if err != nil {
		return nil, in, 0, err
	}
	in.Group, in.Cause = r.params.Get("group"), r.params.Get("cause")
	sel := wire.Selector{Group: in.Group, Cause: in.Cause}
	for _, q := range candidates {
		found, err := r.count(wire.SurveyQuery{Queue: q.path, Selector: sel})
		if err != nil {
			return nil, in, 0, err
		}
		if found.DeadLetters > 0 {
			queues = append(queues, q)
			n += found.DeadLetters
		}
	}
	if n == 0 {
		return nil, in, 0, stale("no dead letter%s is left", describe(sel))
	}
	return queues, in, n, nil
}

// planLetters plans to redrive dead letters, or to discard them.
func planLetters(discard bool) func(*request) (*dialog, error) {
	return func(r *request) (*dialog, error) {
		d := &dialog{Verb: "Retry", Effect: retryEffect}
		words, done, move := "dlq redrive", "Retried", r.api.RedriveSelection
		if discard {
			d.Verb, d.Effect = "Discard", "A discarded message is deleted with its payload. This cannot be undone."
			words, done, move = "dlq purge", "Discarded", r.api.Purge
		}
		var in wire.Selection
		queues := []queueTarget{r.queueTarget()}
		if q := queues[0]; r.params.Get("seq") != "" {
			m, err := r.openMessage(q, true)
			if err != nil {
				return nil, err
			}
			in.Seqs = []uint64{m.Seq}
			d.Question = fmt.Sprintf("%s the dead letter %s of %s in app %s?", d.Verb, m.ID, q.path, q.app)
			d.Command = covey(words, q.path).flags("app", q.app, "seq", m.Seq)
		} else {
			var n uint64
			var err error
			if queues, in, n, err = r.selectLetters(); err != nil {
				return nil, err
			}
			var paths, commands []string
			for _, q := range queues {
				paths = append(paths, q.path)
				commands = append(commands, string(covey(words, q.path).flags("app", q.app, "group", in.Group, "cause", in.Cause)))
			}
			filters := describe(wire.Selector{Group: in.Group, Cause: in.Cause})
			d.Question = fmt.Sprintf("%s %s of %s%s in app %s?", d.Verb, plural(n, "dead letter"), clip(200, strings.Join(paths, ", ")), filters, q.app)
			d.Command = command(strings.Join(commands, "\n"))
			d.affecting(n)
		}
		in.Dead, d.Back = discard, queues[0].link()
		if q := queues[0]; q.kind == "async" && !discard {
			d.Warning = r.mapWarning(q.app, wire.Selector{Function: q.name, Group: in.Group})
		}
		d.run = func(ctx context.Context) (string, error) {
			total := 0
			for _, q := range queues {
				n, err := move(ctx, q.app, q.kind, q.name, in)
				if err != nil {
					return "", err
				}
				total += int(n)
			}
			return done + " " + plural(total, "message") + ".", nil
		}
		return d, nil
	}
}

func planHasten(r *request) (*dialog, error) {
	q := r.queueTarget()
	found, err := r.count(wire.SurveyQuery{Queue: q.path})
	if err != nil {
		return nil, err
	}
	n := found.Count("retrying")
	if n == 0 {
		return nil, stale("no message of %s waits for a retry any more", q.path)
	}
	d := &dialog{
		Verb: "Retry now", Question: fmt.Sprintf("Retry %s of %s in app %s now?", plural(n, "message"), q.path, q.app), Back: q.link(),
		Effect: "All that wait for a retry become due at once, and each uses up an attempt.", Command: covey("queue retry", q.path).flags("app", q.app),
		run: func(ctx context.Context) (string, error) {
			n, err := r.api.RetryNow(ctx, q.app, q.kind, q.name)
			return "Made " + plural(n, "message") + " due.", err
		},
	}
	return d.affecting(n), nil
}

// planDelete plans to delete one waiting message, or all of a group.
func planDelete(r *request) (*dialog, error) {
	q := r.queueTarget()
	d := &dialog{Verb: "Delete", Effect: "A deleted message is never delivered. This cannot be undone.", Back: q.link()}
	var in wire.Selection
	if r.params.Get("seq") != "" {
		m, err := r.openMessage(q, false)
		if err != nil {
			return nil, err
		}
		in.Seqs = []uint64{m.Seq}
		d.Question = fmt.Sprintf("Delete the message %s of %s in app %s?", m.ID, q.path, q.app)
		d.Command = covey("queue purge", q.path).flags("app", q.app, "seq", m.Seq)
	} else {
		sel := wire.Selector{Group: r.params.Get("group"), Cause: r.params.Get("cause")}
		found, err := r.count(wire.SurveyQuery{Queue: q.path, Selector: sel})
		if err != nil {
			return nil, err
		}
		n := found.Count("waiting")
		if n == 0 {
			return nil, stale("%s has no such message any more", q.path)
		}
		in.Group, in.Cause = sel.Group, sel.Cause
		d.Question = fmt.Sprintf("Delete %s of %s%s in app %s?", plural(n, "message"), q.path, describe(sel), q.app)
		d.Effect = "These are all that are waiting, for whatever reason. " + d.Effect
		d.Command = covey("queue purge", q.path).flags("app", q.app, "group", in.Group, "cause", in.Cause)
		d.affecting(n)
	}
	d.run = func(ctx context.Context) (string, error) {
		n, err := r.api.Purge(ctx, q.app, q.kind, q.name, in)
		return "Deleted " + plural(n, "message") + ".", err
	}
	return d, nil
}
