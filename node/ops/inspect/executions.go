package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxExecutions is how many problems with executions the status names.
const maxExecutions = 10

// executionProblems warns of the executions that have failed or make no progress.
func (in *Inspector) executionProblems(ctx context.Context) (alerts []wire.Alert, notes []string) {
	if !slices.ContainsFunc(in.cluster.View().Functions(""), func(f *state.Function) bool {
		return slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return v.Config.GetDurable() })
	}) {
		return nil, nil
	}
	found, err := in.cfg.Durable.Problems(ctx)
	for _, p := range found[:min(len(found), maxExecutions)] {
		alerts = append(alerts, executionAlert(p))
	}
	if more := len(found) - len(alerts); more > 0 {
		notes = append(notes, fmt.Sprintf("at least %d more executions have stalled or failed; see `covey execution list`", more))
	}
	if err != nil { // the cause has an alert of its own
		notes = append(notes, "not all durable executions could be checked: "+err.Error())
	}
	return alerts, notes
}

func executionAlert(p durable.Problem) wire.Alert {
	// Backquotes would make the function's text look like a command that Covey recommends.
	reason := strings.ReplaceAll(fmt.Sprintf("%.200q", p.Reason), "`", "'")
	if x := p.Execution; x != nil {
		return wire.Alert{
			Function: x.App + "/" + x.Function,
			Severity: wire.Warning, Text: fmt.Sprintf("execution %s of %s/%s:%d makes no progress: %s", x.Name, x.App, x.Function, x.Version, reason),
			Remedy: fmt.Sprintf("see `covey execution show %s/%s %s`; if the code is at fault, deploy a fix and run `covey execution resume %[1]s/%[2]s %[3]s --version live`",
				x.App, x.Function, x.Name),
		}
	}
	f := p.Function
	text := fmt.Sprintf("%d executions of %s/%s have failed, the first with %s", p.Failed, f.App, f.Function, reason)
	if p.Failed == 1 {
		text = fmt.Sprintf("an execution of %s/%s has failed with %s", f.App, f.Function, reason)
	}
	return wire.Alert{
		Function: fmt.Sprintf("%s/%s", f.App, f.Function),
		Severity: wire.Warning, Text: text,
		Remedy: failureRemedy(p),
	}
}

// failureRemedy names only commands that can work for the oldest of a function's failed executions.
func failureRemedy(p durable.Problem) string {
	f, x := p.Function, p.Oldest
	accept := fmt.Sprintf("accept the failure with `covey dlq purge run/%s --app %s`", f.Function, f.App)
	if p.Way == durable.NoWay {
		return "the first cannot be resumed; start it again under another name, and " + accept
	}
	first := "fix the cause"
	if p.NeedsCode {
		first = "deploy a fix"
	}
	resume := fmt.Sprintf("covey dlq redrive run/%s --app %s", f.Function, f.App)
	repair := fmt.Sprintf("covey execution resume %s/%s --status %s", f.App, f.Function, strings.ToLower(x.Status))
	switch p.Way {
	case durable.ByLargerHistory:
		first = fmt.Sprintf("raise the limit with `covey app limits %s --max-history SIZE`", f.App)
		resume = repair
	case durable.ByAnotherVersion:
		first = "deploy a durable version with a fix"
		resume = repair + " --version live"
	case durable.ByConfirmation:
		resume = repair
	}
	return fmt.Sprintf("%s and run `%s`, or %s", first, resume, accept)
}
