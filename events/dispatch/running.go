package dispatch

import (
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/plugins"
)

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
