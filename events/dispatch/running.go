package dispatch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/plugins"
)

// A job that has lost its lease runs on for up to confirmTimeout while its node finds out why. A job's lease
// outlasts its revocation by more than this plus events.StopTime.
const confirmTimeout = 1500 * time.Millisecond

// CallID returns the ID under which a queued message has a status and a result. One event can
// start a job through several triggers, so their IDs end in "@" and the name of the queue.
func CallID(queue, id string) string {
	if kind, _, name, err := events.Split(queue); err == nil && kind != events.KindAsync {
		return id + "@" + name
	}
	return id
}

// trackJob lists a call in Jobs until done is called.
func (d *Dispatcher) trackJob(call *plugins.Call) (done func()) {
	d.jobs.Store(call, call.App+"/"+call.Function+" "+call.RequestID)
	return func() { d.jobs.Delete(call) }
}

// Jobs returns the jobs that are running on this node, each as "APP/FUNCTION ID".
func (d *Dispatcher) Jobs() (jobs []string) {
	for _, job := range d.jobs.Range {
		jobs = append(jobs, job.(string))
	}
	slices.Sort(jobs)
	return jobs
}

// stopCause returns plugins.ErrCanceled if a revoked task is a job that will never run again, and so may take its time to stop.
func (b *batch) stopCause(ctx context.Context, t *events.Task) error {
	if !t.GetLease().GetJob() || !b.rule.Job || len(b.tasks) > 1 {
		return context.Canceled
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	// While a cluster has nodes of 0.3, a cancellation ends the job's lease instead.
	if errors.Is(context.Cause(t.Revoked), events.ErrCancelled) || b.recordedAsCancelled(ctx, t) {
		return plugins.ErrCanceled
	}
	return context.Canceled
}

// recordedAsCancelled ignores the result of an earlier call with the same ID.
func (b *batch) recordedAsCancelled(ctx context.Context, t *events.Task) bool {
	m := t.GetMessage()
	item, err := b.d.cfg.Store.Get(ctx, ResultKeyspace(b.rule.App), CallID(b.queue, m.GetId()))
	if err != nil || item == nil {
		return false
	}
	result, err := ReadResult(item)
	return err == nil && result.Status == StatusCancelled && result.Accepted.UnixMilli() == m.GetTimeUnixMs()
}

// exitCode returns the exit code of a job, as a shell would report it. It returns nil if the
// job failed without exiting.
func (o *outcome) exitCode() *int {
	if o.kind == succeeded {
		return new(0)
	}
	if o.response == nil || o.response.failure == nil || o.response.failure.ExitCode == 0 {
		return nil
	}
	return &o.response.failure.ExitCode
}
