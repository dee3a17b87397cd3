package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// An action on many things acts on those that its question has counted. Work goes on while a person reads the question,
// so the answer carries a description of them: the numbers of the messages, or a time. Whatever arrives later stays.

// batch is the part of an action that concerns one kind of thing.
type batch struct {
	// n counts the things, and noun is their kind. what describes them in the question.
	n          uint64
	noun, what string
	// rest says what the batch leaves out, if anything.
	rest string
	// command is empty if the command line cannot select the same.
	command command
	// The answer has seen under the name key, and run gets it back. run returns how many it has affected.
	key, seen string
	run       func(ctx context.Context, seen string) (int, error)
}

// inBatches completes a dialog. filters describes what the batches have in common, and done is the verb of the notice.
func (r *request) inBatches(d *dialog, verb, done, filters string, batches ...batch) (*dialog, error) {
	batches = slices.DeleteFunc(batches, func(b batch) bool { return b.n == 0 })
	if len(batches) == 0 {
		return nil, stale("nothing%s is left to %s", filters, strings.ToLower(verb))
	}
	seen := url.Values{}
	var things, commands []string
	for _, b := range batches {
		seen.Set(b.key, b.seen)
		things = append(things, b.what)
		commands = append(commands, string(b.command))
		d.Warning = strings.TrimSpace(d.Warning + " " + b.rest)
	}
	d.Question = fmt.Sprintf("%s %s%s in app %s?", verb, enumerate(things), filters, r.params.Get("app"))
	d.Effect += " Later arrivals stay as they are."
	d.Command = command(strings.TrimSpace(strings.Join(commands, "\n")))
	d.Seen, d.readsSeen = seen.Encode(), true
	d.run = func(ctx context.Context) (string, error) {
		affected, err := r.runBatches(ctx, batches)
		switch {
		case err != nil && affected != "":
			return "", fmt.Errorf("%s %s, and then: %w", strings.ToLower(done), affected, err)
		case err == nil && affected == "":
			return "", stale("this is how things are now")
		}
		return done + " " + affected + ".", err
	}
	return d, nil
}

// runBatches runs those that the answer names. It returns what they have affected, also with an error.
func (r *request) runBatches(ctx context.Context, batches []batch) (affected string, err error) {
	answer, _ := url.ParseQuery(r.PostForm.Get("seen")) // a damaged part selects nothing
	counts := map[string]int{}
	for _, b := range batches {
		if seen := answer.Get(b.key); seen != "" && err == nil {
			var n int
			if n, err = b.run(ctx, seen); n > 0 {
				counts[b.noun] += n
			}
		}
	}
	var parts []string
	for _, noun := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, plural(counts[noun], noun))
	}
	return enumerate(parts), err
}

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

// untilDrawn narrows a selector to what had arrived when the action's page was drawn.
func (r *request) untilDrawn(sel wire.Selector) (wire.Selector, error) {
	drawn, _ := r.params.time("drawn")
	if drawn.IsZero() {
		return sel, stale("its link has no time")
	}
	if sel.Until.IsZero() || drawn.Before(sel.Until) {
		sel.Until = drawn
	}
	return sel, nil
}

// cancelCalls returns the batch of the unfinished calls that a selector matches.
func (r *request) cancelCalls(sel wire.Selector) (batch, error) {
	found, err := r.count(wire.SurveyQuery{Selector: sel})
	if err != nil {
		return batch{}, err
	}
	app := r.params.Get("app")
	unfinished := found.Count("waiting") + found.Count("running")
	n, which := unfinished, "unfinished"
	if sel.Status != "" {
		n, which = found.Count(sel.Status), sel.Status
	}
	// Earlier calls may join the selection too. That matters unless they only move between waiting and running.
	most := n
	if sel.Status == "waiting" {
		most = unfinished
	}
	return batch{
		n: n, noun: "call", what: plural(n, which+" call"), command: covey("invocation cancel").selecting(app, sel), key: "calls", seen: fmt.Sprint(most),
		run: func(ctx context.Context, seen string) (int, error) {
			if confirmed, _ := strconv.ParseUint(seen, 10, 64); n > confirmed { // anything else confirms none
				return 0, stale("more of the earlier calls are %s now", which)
			}
			return r.api.CancelInvocations(ctx, app, sel)
		},
	}, nil
}

// retryCalls returns the batch of the failed calls that a selector matches, and that have a dead letter.
func (r *request) retryCalls(sel wire.Selector) (batch, error) {
	found, err := r.count(wire.SurveyQuery{Selector: sel})
	if err != nil {
		return batch{}, err
	}
	app := r.params.Get("app")
	return batch{
		n: found.DeadLetters, noun: "call", what: plural(found.DeadLetters, "failed call"),
		command: covey("invocation redrive").selecting(app, sel), key: "calls", seen: stamp(r.now),
		run: func(ctx context.Context, seen string) (_ int, err error) {
			if sel.FailedBefore, err = time.Parse(time.RFC3339, seen); err != nil {
				return 0, stale("its answer has no time")
			}
			return r.api.RedriveInvocations(ctx, app, sel)
		},
	}, nil
}

// maxExecutions limits those that a question counts.
const maxExecutions = 1000

// changeExecutions returns the batch of the executions that q selects, and that had ended or else started before a time.
func (r *request) changeExecutions(q wire.ExecutionQuery, before time.Time, shows command, change func(ctx context.Context, name string) error) (batch, error) {
	app := r.params.Get("app")
	shown := func(x wire.Execution, before time.Time) bool {
		return x.Started.Before(before) && x.Ended.Before(before)
	}
	q.Limit = maxExecutions
	found, err := r.api.Executions(r.Context(), app, q)
	if err != nil {
		return batch{}, err
	}
	n := len(slices.DeleteFunc(found.Items, func(x wire.Execution) bool { return !shown(x, before) }))
	which := "open"
	if q.Status != "" {
		which = strings.ReplaceAll(q.Status, "_", " ")
	}
	what := fmt.Sprintf("%s of %s", plural(n, which+" execution"), q.Function)
	if found.Next != "" {
		what = "at least " + what
	}
	return batch{
		n: uint64(n), noun: "execution", what: what, command: shows.flags("status", q.Status, "group", q.Group), key: which + " " + q.Function, seen: stamp(before),
		run: func(ctx context.Context, seen string) (int, error) {
			before, _ := time.Parse(time.RFC3339, seen) // none is before the zero time
			var later atomic.Int64
			n, err := r.api.EachExecution(ctx, app, q, func(x wire.Execution) error {
				if !shown(x, before) {
					later.Add(1)
					return nil
				}
				return change(ctx, x.Name)
			})
			return n - int(later.Load()), err
		},
	}, nil
}
