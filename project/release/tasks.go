package release

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
)

// serveTasks is in the table of function names of every Go program that calls it, even if that is stripped.
const serveTasks = "covey/plugins/sdk/go/tasks.Serve\x00"

// markTasks gives a Go program that serves tasks the handler which says so. The plan must know that before the program has started.
func markTasks(spec *wire.FunctionSpec, program string) error {
	binary, err := os.ReadFile(program)
	if bytes.Contains(binary, []byte(serveTasks)) {
		spec.Handler = runtimeinfo.TasksHandler
	}
	return err
}

// ServesTasks reports whether any of the functions does, after Build. Those cannot be deployed with NoCheck.
func (r *Release) ServesTasks() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.code)), func(code *packaged) bool { return code.tasks })
}

// compareTasks replaces a provisional plan once its versions are staged, and sets Late.
func (r *Release) compareTasks(ctx context.Context) error {
	if !r.Plan.Provisional || r.KeepLive {
		return nil
	}
	spec := r.Spec
	spec.Force = false
	spec.Functions = maps.Clone(spec.Functions)
	for name, version := range r.Plan.Versions {
		spec.Functions[name] = wire.AppFunction{Version: version}
	}
	plan, err := r.Client.PlanRelease(ctx, r.App, spec)
	if err != nil {
		return fmt.Errorf("deploy %s: %w", r.App, err)
	}
	for _, s := range plan.Steps {
		seen := func(old wire.PlanStep) bool {
			sameStep := old.Kind == s.Kind && old.Name == s.Name
			newlyDeletes := old.Deletes == "" && s.Deletes != ""
			return sameStep && !newlyDeletes && old.Overwrites == s.Overwrites
		}
		if !slices.ContainsFunc(r.Plan.Steps, seen) {
			r.Late = append(r.Late, s)
		}
	}
	r.Plan.Steps = plan.Steps // the first plan's Base stays, so that the commit notices another deploy in between
	return nil
}
