package release

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// ErrInspection marks the failure of the instance that [Release.Inspect] starts. NoCheck does not skip that.
var ErrInspection = errors.New("list the functions")

// Inspect completes the spec with the triggers and sources that only a function's code knows. It uploads such
// code, and has the cluster load it in a sandbox. That creates no version.
func (r *Release) Inspect(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(r.code)) {
		if r.code[name].inspection == nil {
			continue
		}
		if err := r.inspect(ctx, name); err != nil && r.File.Whole {
			return fmt.Errorf("function %s: %w", name, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Inspects reports whether Inspect will start an instance, which needs its function's secrets.
func (r *Release) Inspects() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.code)), func(code *packaged) bool { return code.inspection != nil })
}

func (r *Release) inspect(ctx context.Context, name string) error {
	p, code := r.about(name), r.code[name]
	if err := r.checkRoom(ctx, name); err != nil {
		return err
	}
	if err := r.send(ctx, p, code, &r.sent); err != nil {
		return err
	}
	own := *code.manifest
	own.FunctionSpec = r.Spec.Functions[name].FunctionSpec
	done := p.SayIfSlow("waiting for the cluster to list the app's functions")
	found, err := r.Client.InspectCode(ctx, r.App, name, wire.InspectRequest{FunctionSpec: own.Complete(code.inspection.Defaults), FailOn: r.FailOn})
	done()
	if err != nil {
		return r.withProposal(name, fmt.Errorf("%w of %s/%s: %w", ErrInspection, r.App, name, err))
	}
	secrets, err := r.Client.Secrets(ctx, r.App)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return fmt.Errorf("list the secrets of %s: %w", r.App, err)
	}
	var names []string
	for _, s := range secrets {
		names = append(names, s.Name)
	}
	implied, err := code.inspection.Imply(found.Description, &r.Spec, names)
	if err != nil {
		return err
	}
	r.Spec.Functions[name] = wire.AppFunction{FunctionSpec: own.Complete(implied)}
	r.File.Imply(&r.Spec, name, implied)
	return nil
}
