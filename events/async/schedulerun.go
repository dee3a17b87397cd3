package async

import (
	"context"
	"errors"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/printable"
	"github.com/covey-dev/covey/plugins"
)

// scheduleRetry is how long a run waits after the cluster could not take it, such as for a full quota.
const scheduleRetry = 5 * time.Second

var errNoDate = errors.New("the voters have not confirmed this node's clock")

// call returns a new call as the schedule describes it.
func (s Schedule) call() *dispatch.Submission {
	call := &dispatch.Submission{
		Call:     plugins.NewCall(ulid.Make().String(), s.App, s.Function, s.GetContentType(), s.GetBody()),
		OrderKey: s.GetOrderKey(), Unique: s.GetUnique(), Scheduled: time.UnixMilli(s.GetNextUnixMs()).UTC().Format(time.RFC3339),
	}
	call.Qualifier = s.GetQualifier()
	call.Group = s.GetGroup()
	call.Priority = s.GetPriority()
	call.Caller = "schedule/" + s.Key
	call.Supply(s.GetAttributes())
	return call
}

// prepareRun returns the append for a schedule's call, or nothing if it sets call.Refused.
func (c *Calls) prepareRun(ctx context.Context, s Schedule, call *dispatch.Submission) ([]*eventspb.Append, error) {
	if call.Refused = c.checkFunction(ctx, s.function(), call.Qualifier); call.Refused != nil {
		return nil, nil
	}
	b := c.newBatch(call)
	b.alwaysQueues = true
	err := b.add(ctx, call)
	return b.appends, err
}

// RunSchedule submits the call of a schedule whose timer has fired, and settles the timer's message. It implements
// dispatch.Config.RunSchedule.
func (c *Calls) RunSchedule(ctx context.Context, t *events.Task) {
	settled := func(err error) bool { return err == nil || errors.Is(err, events.ErrLeaseLost) }
	err := c.runSchedule(ctx, t.Delivery)
	if settled(err) {
		return
	}
	again := &eventspb.Settle{
		Lease: t.GetLease(), Verdict: eventspb.Verdict_VERDICT_RELEASE, DelayMs: scheduleRetry.Milliseconds(), Reason: printable.Text(err.Error(), maxReason),
	}
	for retries := backoff.New(100*time.Millisecond, scheduleRetry); ; { // this node renews the lease until it is settled
		if _, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Settles: []*eventspb.Settle{again}}); settled(err) || !retries.Wait(ctx) {
			return
		}
	}
}

// runSchedule commits the call, the next timer and the settlement together, so each run is submitted once.
func (c *Calls) runSchedule(ctx context.Context, d *eventspb.Delivery) error {
	_, app, _, _ := events.Split(d.GetLease().GetQueue())
	item, err := c.cfg.Store.Get(ctx, scheduleName(app), d.GetMessage().GetId())
	if err != nil {
		return err
	}
	s, err := readSchedule(app, item)
	if err != nil {
		return err
	}
	txn := new(eventspb.Txn)
	if s.GetNextUnixMs() == d.GetMessage().GetTimeUnixMs() { // otherwise it has been deleted or changed, or has had this run
		if txn, err = c.nextRun(ctx, s, item); err != nil {
			return err
		}
	}
	txn.Settles = []*eventspb.Settle{{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE}}
	_, err = c.cfg.Store.Commit(ctx, txn)
	return err
}

// nextRun returns the transaction for the run that is due. That run stands for all that have been missed since.
func (c *Calls) nextRun(ctx context.Context, s Schedule, item *eventspb.Item) (*eventspb.Txn, error) {
	now, confirmed := c.cfg.Dates()
	if !confirmed {
		return nil, errNoDate
	}
	if err := c.cfg.Fits(ctx, s.App, uint64(len(item.GetValue()))); err != nil { // no quota refuses a settlement
		return nil, err
	}
	call := s.call()
	appends, err := c.prepareRun(ctx, s, call)
	if err != nil {
		return nil, err
	}
	s.LastUnixMs = s.GetNextUnixMs()
	s.Problem = ""
	if call.Refused != nil {
		s.Problem = printable.Text(call.Refused.Error(), maxReason)
	}
	if err := s.advance(time.UnixMilli(max(now.UnixMilli(), s.GetLastUnixMs()))); err != nil {
		return nil, err
	}
	if s.GetNextUnixMs() == 0 && call.Refused != nil { // deleting the schedule would leave no trace of its last run
		return nil, call.Refused
	}
	txn, err := s.replacing(item)
	txn.Appends = appends
	return txn, err
}
