package release

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

// checkEnvironment refuses a Worker's environment if the function with the top level's name already does its work.
// Earlier builds gave every environment that name.
func (r *Release) checkEnvironment(ctx context.Context) error {
	if r.File.Whole || len(r.Sources) == 0 {
		return nil
	}
	top, env := r.Sources[0].TopLevelName()
	if top == "" {
		return nil
	}
	triggers, err := r.Client.Triggers(ctx, r.App, "")
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return fmt.Errorf("list the triggers of %s: %w", r.App, err)
	}
	for _, live := range triggers {
		if _, replaced := r.Spec.Triggers[live.Name]; replaced || live.Function != top {
			continue
		}
		if work, remedy := r.sharedWork(live); work != "" {
			return &builder.InputError{Err: fmt.Errorf("the environment %s is the function %s, but %s already has its %s; "+
				"if %[3]s is an earlier deploy of this environment, set `name: %[3]s` and `env: {%[5]s: %[1]s}` in %[6]s. To run both, %[7]s",
				env, r.Spec.Only, top, work, wrangler.EnvVariable, manifest.FileName, remedy)}
		}
	}
	return nil
}

// sharedWork names what both this Worker and another function's trigger would take, and how to separate them. It returns
// "" if there is nothing. An equal schedule is not enough, because each environment inherits the top level's.
func (r *Release) sharedWork(live wire.Trigger) (work, remedy string) {
	if wrangler.IsCronOf(r.Spec.Only, live) {
		return "cron", fmt.Sprintf("first run `covey trigger delete %s/%s`", r.App, live.Name)
	}
	for _, t := range r.Spec.Triggers {
		sameDomain := slices.ContainsFunc(t.Domains, func(domain string) bool { return slices.Contains(live.Domains, domain) })
		sameHost := sameDomain || len(t.Domains)+len(live.Domains) == 0
		switch {
		case t.Route != "" && t.Route == live.Route && sameHost:
			return "route " + t.Route, "give this one other domains, or another app"
		case t.Queue != "" && t.Queue == live.Queue:
			return "queue " + t.Queue, "give this one another queue, or another app"
		}
	}
	return "", ""
}
