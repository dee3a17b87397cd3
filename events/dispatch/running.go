package dispatch

import (
	"regexp"
	"slices"
	"strconv"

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

// exitPattern matches how the runtimes and the executor report an exit. Both plugin protocols
// carry an error only as its type and message.
var exitPattern = regexp.MustCompile(`^(?:ExitCode|Signal|Runtime\.ExitError) .*?(exit status|exited with code|killed by signal) (\d+)`)

// exitCode returns the exit code of a job, as a shell would report it. It returns nil if the
// job failed without exiting.
func (o *outcome) exitCode() *int {
	if o.kind == succeeded {
		return new(0)
	}
	if o.response == nil || o.response.failure == nil {
		return nil
	}
	m := exitPattern.FindStringSubmatch(o.response.failure.Type + " " + o.response.failure.Message)
	if m == nil {
		return nil
	}
	code, _ := strconv.Atoi(m[2]) // the pattern admits only digits
	if m[1] == "killed by signal" {
		code += 128
	}
	return &code
}
