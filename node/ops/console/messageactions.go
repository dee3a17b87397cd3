package console

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the actions on the messages and the dead letters of queues.

const (
	// maxListed limits the messages of one action, because its answer carries their numbers.
	maxListed = 50_000
	// listStep is how many of them one request lists or moves.
	listStep = 1000
)

// queueTarget is the queue that an action names.
type queueTarget struct{ app, path, kind, name string }

func (r *request) queueTarget() queueTarget {
	q := queueTarget{app: r.params.Get("app"), path: r.params.Get("queue")}
	q.kind, q.name, _ = strings.Cut(q.path, "/")
	return q
}

func (q queueTarget) link() string { return link("queues", q.app, q.kind, q.name) }

// move is what an action does with messages.
type move struct {
	// verb and done are for the question and the notice. words begin the command that does the same.
	verb, done, effect, words string
	// dead means that it takes dead letters, and purge that it deletes what it takes.
	dead, purge bool
}

func redriveMove() move {
	return move{verb: "Retry", done: "Retried", effect: retryEffect, words: "dlq redrive", dead: true}
}

func discardMove() move {
	const effect = "A discarded message is deleted with its payload. This cannot be undone."
	return move{verb: "Discard", done: "Discarded", effect: effect, words: "dlq purge", dead: true, purge: true}
}

func deleteMove() move {
	return move{verb: "Delete", done: "Deleted", effect: "A deleted message is never delivered. This cannot be undone.", words: "queue purge", purge: true}
}

// apply moves the messages of a queue that have the given numbers, and returns how many it has found.
func (r *request) apply(ctx context.Context, m move, queue string, seqs []uint64) (total int, _ error) {
	do := r.api.RedriveSelection
	if m.purge {
		do = r.api.Purge
	}
	kind, name, _ := strings.Cut(queue, "/")
	for step := range slices.Chunk(seqs, listStep) { // never an empty one, which would select all
		n, err := do(ctx, r.params.Get("app"), kind, name, wire.Selection{Seqs: step, Dead: m.dead && m.purge})
		if err != nil {
			return total, err
		}
		total += int(n)
	}
	return total, nil
}

// listMessages returns the numbers of the messages that a query selects, by queue. all also counts those beyond maxListed.
func (r *request) listMessages(q wire.SurveyQuery) (seqs map[string][]uint64, all uint64, _ error) {
	seqs = map[string][]uint64{}
	q.Limit = listStep
	for {
		found, err := r.count(q)
		if err != nil {
			return nil, 0, err
		}
		if all = found.Count(q.Selector.Status); q.Selector.Status == "failed" {
			all = found.DeadLetters
		}
		for _, item := range found.Items {
			if item.Queue == "" || r.listed == maxListed { // the failed calls without a dead letter come last
				return seqs, all, nil
			}
			seqs[item.Queue] = append(seqs[item.Queue], item.Seq)
			r.listed++
		}
		if q.After = found.Next; q.After == "" {
			return seqs, all, nil
		}
	}
}

// packNumbers writes the distances between ascending numbers, which are short.
func packNumbers(seqs []uint64) string {
	var text []byte
	var last uint64
	for _, seq := range slices.Sorted(slices.Values(seqs)) {
		text = append(strconv.AppendUint(text, seq-last, 36), '.')
		last = seq
	}
	return string(text)
}

// unpackNumbers is the inverse of packNumbers. It ends at anything else.
func unpackNumbers(text string) (seqs []uint64) {
	var last uint64
	for word := range strings.SplitSeq(text, ".") {
		distance, err := strconv.ParseUint(word, 36, 64)
		if err != nil {
			break
		}
		last += distance
		seqs = append(seqs, last)
	}
	return seqs
}

// moveMessages returns the batch of a queue's messages that a selector matches. Without a queue, it has the dead letters of the app's calls.
func (r *request) moveMessages(m move, queue string, sel wire.Selector) (b batch, err error) {
	// The command line selects messages only by their group and their cause.
	hasCommand := sel.ErrorType == "" && sel.Since.IsZero() && sel.Until.IsZero() && !slices.Contains(waitFilters, sel.Status)
	noun := "dead letter"
	if m.dead {
		sel.Status = "failed"
	} else {
		if sel, err = r.untilDrawn(sel); err != nil {
			return b, err
		}
		if !slices.Contains(waitFilters, sel.Status) {
			sel.Status = "waiting"
		}
		noun = sel.Status + " message"
	}
	seqs, all, err := r.listMessages(wire.SurveyQuery{Queue: queue, Selector: sel})
	if err != nil {
		return b, err
	}
	paths := slices.Sorted(maps.Keys(seqs))
	seen := url.Values{}
	for _, path := range paths {
		b.n += uint64(len(seqs[path]))
		seen.Set(path, packNumbers(seqs[path]))
		if hasCommand {
			b.command += covey(m.words, path).flags("app", r.params.Get("app"), "group", sel.Group, "cause", sel.Cause) + "\n"
		}
	}
	b.command = command(strings.TrimSpace(string(b.command)))
	b.noun, b.what = "message", plural(b.n, noun)+" of "+clip(200, strings.Join(paths, ", "))
	if r.listed == maxListed && all > b.n {
		b.rest = fmt.Sprintf("The console takes at most %s at a time, so %s more stay. Repeat the action for those.", number(maxListed), number(all-b.n))
	}
	b.key, b.seen = "messages "+queue, seen.Encode()
	b.run = func(ctx context.Context, seen string) (total int, _ error) {
		byQueue, _ := url.ParseQuery(seen) // a damaged part selects nothing
		for _, path := range slices.Sorted(maps.Keys(byQueue)) {
			n, err := r.apply(ctx, m, path, unpackNumbers(byQueue.Get(path)))
			if total += n; err != nil {
				return total, err
			}
		}
		return total, nil
	}
	return b, nil
}

// planMove plans to move one message, or all that a page selects.
func planMove(m move) func(*request) (*dialog, error) {
	return func(r *request) (*dialog, error) {
		q := r.queueTarget()
		sel, err := selectorOf(r.params)
		if err != nil {
			return nil, err
		}
		d := &dialog{Verb: m.verb, Effect: m.effect, Back: q.link()}
		if q.path == "" {
			d.Back = to(link("calls"), "app", q.app)
		}
		if q.kind == "async" && !m.purge {
			d.Warning = r.mapWarning(q.app, wire.Selector{Function: q.name, Group: sel.Group})
		}
		if r.params.Get("seq") != "" {
			return d, r.planMessage(d, m, q)
		}
		b, err := r.moveMessages(m, q.path, sel)
		if err != nil {
			return nil, err
		}
		sel.Function = "" // the queues name it
		return r.inBatches(d, m.verb, m.done, describe(sel), b)
	}
}

// planMessage completes a dialog about the one message that an action names.
func (r *request) planMessage(d *dialog, m move, q queueTarget) error {
	found, err := r.findMessage(r.Context(), q.app, q.kind, q.name, r.params.number("seq"))
	switch {
	case err != nil && statusOf(err) == http.StatusNotFound:
		return stale("%s", reason(err))
	case err != nil:
		return err
	case found.State == "dead" != m.dead || found.State == "leased":
		return stale("the message is %s now", strings.Replace(found.State, "leased", "running", 1))
	}
	noun := "message"
	if m.dead {
		noun = "dead letter"
	}
	d.Question = fmt.Sprintf("%s the %s %s of %s in app %s?", m.verb, noun, found.ID, q.path, q.app)
	d.Command = covey(m.words, q.path).flags("app", q.app, "seq", found.Seq)
	d.run = func(ctx context.Context) (string, error) {
		n, err := r.apply(ctx, m, q.path, []uint64{found.Seq})
		return m.done + " " + plural(n, "message") + ".", err
	}
	return nil
}

// planHasten plans to end the backoffs of a whole queue. It only brings forward what would happen anyway, so it takes later failures too.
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
	return &dialog{
		Verb: "Retry now", Question: fmt.Sprintf("Retry %s of %s in app %s now?", plural(n, "message"), q.path, q.app), Back: q.link(),
		Effect:  "All of the queue's messages that wait for a retry when you confirm become due at once, and each uses up an attempt.",
		Command: covey("queue retry", q.path).flags("app", q.app),
		run: func(ctx context.Context) (string, error) {
			n, err := r.api.RetryNow(ctx, q.app, q.kind, q.name)
			return "Made " + plural(n, "message") + " due.", err
		},
	}, nil
}
