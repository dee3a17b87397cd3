package release

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

// compareData notes the data that the app's functions have, and that a new version would expect or leave behind.
func (r *Release) compareData(ctx context.Context) error {
	r.Risks = nil
	steps := slices.DeleteFunc(slices.Clone(r.Plan.Steps), func(s wire.PlanStep) bool { return !r.concernsData(s) })
	if len(steps) == 0 {
		return nil
	}
	all, err := r.Client.Functions(ctx, r.App)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return fmt.Errorf("list the functions of %s: %w", r.App, err)
	}
	for _, live := range all {
		for _, s := range steps {
			if risk := dataRisk(live, s, r.Spec.Functions[s.Name].Data); risk != "" {
				r.Risks = append(r.Risks, risk)
			}
		}
	}
	return nil
}

// keepDatabases refuses a plan that would delete an instance's database file. The cluster checks that again with the commit.
func (r *Release) keepDatabases() error {
	if r.KeepLive {
		return nil
	}
	for _, function := range slices.Sorted(maps.Keys(r.Plan.Databases)) {
		file := r.Plan.Databases[function]
		loss := fmt.Sprintf("an instance of %s has the database file %.200q, which this deploy would delete; save its data through the function", function, file)
		src := r.sourceOf(function)
		if src == nil {
			return project.Inputf("%s, and then run `covey function delete %s/%s`", loss, r.App, function)
		}
		hazard := builder.DatabaseHazard(file)
		hazard.Reason = loss + ", and keep it in a table, a bucket or PostgreSQL"
		if err := src.Refuse(hazard); err != nil {
			return err
		}
	}
	return nil
}

// concernsData reports whether a step could have a [dataRisk].
func (r *Release) concernsData(s wire.PlanStep) bool {
	changes := slices.ContainsFunc(s.Changes, func(c wire.Change) bool { return c.Setting == "data" })
	brings := s.Action == "new" && len(r.Spec.Functions[s.Name].Data) > 0
	return s.Kind == "function" && (changes || brings || s.Action == "removed")
}

// dataRisk says what a step would do to the data of a live function, or returns "". next is the data of the step's version.
func dataRisk(live wire.Function, s wire.PlanStep, next []string) string {
	var common, left []string
	for _, name := range live.Data {
		if slices.Contains(next, name) {
			common = append(common, name)
		} else {
			left = append(left, name)
		}
	}
	switch {
	case s.Name == live.Name && len(left) > 0:
		return fmt.Sprintf("leave the data of %s's %s behind (it stays stored, and other names start empty)", live.Name, strings.Join(left, ", "))
	case s.Action == "new" && len(common) > 0:
		return fmt.Sprintf("start %s with an empty %s, apart from that of %s (to use that one, set name: %[3]s in %s)",
			s.Name, strings.Join(common, ", "), live.Name, manifest.FileName)
	}
	return ""
}
