package async

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

// AnyFailures makes Wait outlast all of a call's attempts.
const AnyFailures = math.MaxInt32

// needlessWakePause follows a wait that has ended early with nothing to report, so that the waits cannot spin.
const needlessWakePause = 100 * time.Millisecond

// These bound the pauses between the looks for a call that is still a row of an outbox.
const minRowPoll, maxRowPoll = 10 * time.Millisecond, time.Second

// Wait follows a call from the status that [Calls.Status] has returned. It returns a new one as soon as
// the call has ended, or more than so many of its attempts have failed.
// Otherwise it returns the present status after limit, which events.MaxWait caps, or the last one when ctx is done.
func (c *Calls) Wait(ctx context.Context, app string, s *Status, limit time.Duration, failures uint32) (_ *Status, err error) {
	deadline := time.Now().Add(min(limit, events.MaxWait))
	for n := 0; s.isRow(); n++ { // nothing announces the transfer of a row
		if time.Now().After(deadline) || !backoff.Sleep(ctx, backoff.Exponential(minRowPoll, maxRowPoll, n)) {
			return s, nil
		}
		last := s
		if s, err = c.Status(ctx, app, last.ID); err != nil && ctx.Err() != nil {
			return last, nil
		}
	}
	pending := func() bool { return err == nil && s.Live() && s.failures() <= failures && time.Now().Before(deadline) }
	for woken := false; pending(); woken = true {
		if woken && !backoff.Sleep(ctx, needlessWakePause) {
			return s, nil
		}
		id, m := s.ID, s.stored
		_, err = c.cfg.Store.Await(ctx, &eventspb.BrowseRequest{
			Prefix: m.GetQueue(), Id: m.GetMessage().GetId(), WaitMs: time.Until(deadline).Milliseconds() + 1, WaitAttempt: failures + 1 + m.GetLost(),
		})
		last := s
		if err == nil {
			s, err = c.Status(ctx, app, id)
		} else {
			err = fmt.Errorf("wait for call %s: %w", id, err)
		}
		if err != nil && ctx.Err() != nil {
			return last, nil
		}
	}
	return s, err
}

// briefWait bounds the wait that precedes a call's first status. A wait outlasts the loss of a quorum, which only the status reports.
const briefWait = 500 * time.Millisecond

// AwaitEnd returns a call's status once it has ended, or after a brief part of limit, or once waiting is done. It saves one
// who wants the end of a quick call from reading the status twice. [Calls.Wait] must follow for what is left of limit.
func (c *Calls) AwaitEnd(ctx, waiting context.Context, app, id string, limit time.Duration) (_ *Status, left time.Duration, err error) {
	limit = min(limit, events.MaxWait)
	began := time.Now()
	places := searches(app, id)
	places[0].WaitMs = min(limit, briefWait).Milliseconds() + 1
	waiting, cancel := context.WithTimeout(waiting, 2*briefWait)
	defer cancel()
	gone, _ := c.cfg.Store.Await(waiting, places[0]) // after an error, Status asks again
	var s *Status
	if gone && len(places) == 1 && !c.mayBeTransferred(id) {
		s, err = c.withResult(ctx, app, id, nil)
	} else {
		s, err = c.Status(ctx, app, id)
	}
	return s, limit - time.Since(began), err
}

// failures returns how many attempts of a live call have failed.
func (s *Status) failures() uint32 { return s.stored.GetAttempt() - s.stored.GetLost() - 1 }
