package eventing

import (
	"fmt"
	"net/http"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// moveStep is how many messages one transaction of a retry or a redrive looks at. No other write is applied meanwhile.
const moveStep = 1000

// purge serves POST …/purge. It leaves messages that are in flight.
func (s *Messages) purge(c *rest.Request) error {
	queue, in, err := s.selection(c)
	if err != nil {
		return err
	}
	if kind, _, _, _ := events.Split(queue); kind.Durable() && !in.Dead {
		return rest.BadRequest("open executions need these messages; use `covey execution stop`")
	}
	if app := string(rest.AppOf(c.R)); !in.Dead && s.Calls != nil && s.Calls.HoldsCalls(app, queue) { // each must end with a status
		rest.SetReadDeadline(c.W, time.Time{}) // its end would cancel the work on a large backlog
		n, err := s.Calls.Purge(c.R.Context(), app, queue, async.Selector{Group: in.Group, Cause: in.Cause}, in.Seqs)
		c.AuditDetail(fmt.Sprintf("messages=%d dead=false", n))
		if err != nil {
			return err
		}
		return c.Reply(http.StatusOK, wire.Moved{Moved: uint64(n)})
	}
	if in.Group != "" || in.Cause != "" {
		return s.moveMatching(c, &eventspb.BrowseRequest{Queue: queue, Group: in.Group, Dead: in.Dead}, in.Cause, func(seqs []uint64) *eventspb.Txn {
			return &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: queue, Seqs: seqs, Dead: in.Dead}}}
		})
	}
	return s.move(c, in.Dead, &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: queue, Seqs: in.Seqs, Dead: in.Dead}}}, nil)
}

// redrive serves POST …/redrive, which requeues dead letters.
func (s *Messages) redrive(c *rest.Request) error {
	queue, in, err := s.selection(c)
	if err != nil {
		return err
	}
	if in.Group != "" || in.Cause != "" {
		return s.moveMatching(c, &eventspb.BrowseRequest{Queue: queue, Group: in.Group, Dead: true}, in.Cause, func(seqs []uint64) *eventspb.Txn {
			return &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: queue, Seqs: seqs}}}
		})
	}
	op := &eventspb.Redrive{Queue: queue, Seqs: in.Seqs}
	if len(in.Seqs) == 0 {
		info, err := s.describeQueue(c, queue)
		if err != nil {
			return err
		}
		op.Span = &eventspb.Span{Until: info.GetNewest(), Limit: moveStep}
	}
	return s.move(c, true, &eventspb.Txn{Redrives: []*eventspb.Redrive{op}}, op.GetSpan())
}

// retry serves POST …/retry, which ends the backoff of failed messages.
func (s *Messages) retry(c *rest.Request) error {
	queue, in, err := s.selection(c)
	if err != nil {
		return err
	}
	if len(in.Seqs) > 0 || in.Group != "" || in.Cause != "" || in.Dead {
		return rest.BadRequest("a retry applies to all messages that wait for one, so it takes no selection")
	}
	info, err := s.describeQueue(c, queue)
	if err != nil {
		return err
	}
	span := &eventspb.Span{Until: info.GetNewest(), Limit: moveStep}
	op := &eventspb.Redrive{Queue: queue, RetriesWithinMs: events.MaxBackoff.Milliseconds(), Span: span}
	return s.move(c, false, &eventspb.Txn{Redrives: []*eventspb.Redrive{op}}, span)
}

func (s *Messages) selection(c *rest.Request) (queue string, in wire.Selection, err error) {
	if err := c.Decode(&in); err != nil {
		return "", in, err
	}
	if (in.Group != "" || in.Cause != "") && len(in.Seqs) > 0 {
		return "", in, rest.BadRequest("select messages either by their group and cause, or by their sequence numbers")
	}
	queue, err = s.backlogOf(c)
	return queue, in, err
}

// describeQueue returns nil for a queue that has never had a message.
func (s *Messages) describeQueue(c *rest.Request, queue string) (*eventspb.QueueInfo, error) {
	found, err := s.Events.Inspect(c.R.Context(), queue)
	if err != nil {
		return nil, fmt.Errorf("look for the queue %s: %w", events.Plain(queue), err)
	}
	for _, q := range found.GetQueues() {
		if q.GetQueue() == queue {
			return q, nil
		}
	}
	return nil, nil
}

// move commits a transaction, and repeats it for each step of its span, which may be nil. The steps go by sequence number,
// so none finds a message that an earlier one has moved, even if that has failed again meanwhile.
func (s *Messages) move(c *rest.Request, dead bool, txn *eventspb.Txn, span *eventspb.Span) error {
	var out wire.Moved
	for {
		result, err := s.Events.Commit(c.R.Context(), txn)
		if err != nil {
			return err
		}
		out.Moved += result.GetMoved()
		c.AuditDetail(fmt.Sprintf("messages=%d dead=%t", out.Moved, dead))
		if span == nil || result.GetNextAfter() == 0 {
			return c.Reply(http.StatusOK, out)
		}
		span.After = result.GetNextAfter()
	}
}

// moveMatching commits one transaction for each page of the messages that req and cause select. It leaves out those that arrive meanwhile.
func (s *Messages) moveMatching(c *rest.Request, req *eventspb.BrowseRequest, cause string, step func(seqs []uint64) *eventspb.Txn) error {
	rest.SetReadDeadline(c.W, time.Time{}) // its end would cancel the work on a large group
	info, err := s.describeQueue(c, req.GetQueue())
	if err != nil {
		return err
	}
	req.Brief = true
	req.Max = moveStep
	var out wire.Moved
	for {
		c.AuditDetail(fmt.Sprintf("messages=%d dead=%t group=%.64q", out.Moved, req.GetDead(), req.GetGroup()))
		page, err := s.browseCause(c.R.Context(), req, cause)
		if err != nil {
			return err
		}
		var seqs []uint64
		for _, m := range page.GetMessages() {
			if m.GetSeq() <= info.GetNewest() {
				seqs = append(seqs, m.GetSeq())
			}
		}
		if len(seqs) == 0 {
			return c.Reply(http.StatusOK, out)
		}
		result, err := s.Events.Commit(c.R.Context(), step(seqs))
		if err != nil {
			return err
		}
		out.Moved += result.GetMoved()
		req.After = seqs[len(seqs)-1]
	}
}
