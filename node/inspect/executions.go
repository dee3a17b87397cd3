package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxExecutions is how many stalled executions the status names, and how many failed ones.
const maxExecutions = 10

// executionProblems warns of the executions that make no progress. One that has failed only gets a
// note, because that may be what its code intends.
func (in *Inspector) executionProblems(ctx context.Context) (stalled []wire.Alert, notes []string) {
	if !slices.ContainsFunc(in.cluster.View().Functions(""), func(f *state.Function) bool {
		return slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return v.Config.GetDurable() })
	}) {
		return nil, nil
	}
	found, err := in.cfg.Durable.Problems(ctx)
	for _, p := range found {
		x, quoted := p.Execution, fmt.Sprintf("%.200q", p.Reason)
		// Backquotes would make the function's text look like a command that Covey recommends.
		reason := strings.ReplaceAll(quoted, "`", "'")
		name := fmt.Sprintf("execution %s of %s/%s:%d", x.Name, x.App, x.Function, x.Version)
		see := fmt.Sprintf("see `covey execution show %s/%s %s`", x.App, x.Function, x.Name)
		if x.EndMs != 0 && len(notes) < maxExecutions {
			notes = append(notes, fmt.Sprintf("%s has failed: %s; %s", name, reason, see))
		} else if x.EndMs == 0 && len(stalled) < maxExecutions {
			stalled = append(stalled, wire.Alert{
				Severity: wire.Warning, Text: fmt.Sprintf("%s makes no progress: %s", name, reason),
				Remedy: see + "; it stays on its version, so if the code is at fault, stop it and start another",
			})
		}
	}
	if more := len(found) - len(stalled) - len(notes); more > 0 {
		notes = append(notes, fmt.Sprintf("at least %d more executions have stalled or failed; see `covey execution list`", more))
	}
	if err != nil { // the cause has an alert of its own
		notes = append(notes, "not all durable executions could be checked: "+err.Error())
	}
	return stalled, notes
}
