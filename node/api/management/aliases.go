package management

import (
	"fmt"
	"net/http"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

func (s *Functions) aliasRoutes() []rest.Route {
	const function = "/v1/apps/{app}/functions/{name}"
	return []rest.Route{
		// Aliases lists the aliases of a function by name.
		{Method: "GET", Path: function + "/aliases", Action: auth.Read, Handle: s.listAliases, Out: wire.List[wire.Alias]{}, Params: "consistent"},
		// Alias describes an alias.
		{Method: "GET", Path: function + "/aliases/{alias}", Action: auth.Read, Handle: s.getAlias, Out: wire.Alias{}, Params: "consistent"},
		// PutAlias creates or moves an alias.
		{
			Method: "PUT", Path: function + "/aliases/{alias}", Action: auth.Deploy, Handle: rest.WithBody(s.putAlias),
			In: wire.AliasChange{}, Out: wire.Alias{}, Params: "If-Match",
		},
		// DeleteAlias deletes an alias.
		{Method: "DELETE", Path: function + "/aliases/{alias}", Action: auth.Deploy, Handle: s.deleteAlias},
		// Rollback moves an alias back to the version that it had before.
		{Method: "POST", Path: function + "/rollback", Action: auth.Deploy, Handle: rest.WithBody(s.rollback), In: wire.RollbackRequest{}, Out: wire.Alias{}},
	}
}

// listAliases serves GET …/aliases.
func (s *Functions) listAliases(c *rest.Request) error {
	f, err := findFunction(c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.List[wire.Alias]{Items: functionOf(f).Aliases})
}

// getAlias serves GET …/aliases/{alias}; the ETag is its revision.
func (s *Functions) getAlias(c *rest.Request) error {
	f, err := findFunction(c)
	if err != nil {
		return err
	}
	a := f.Alias(state.AliasName(c.R.PathValue("alias")))
	if a == nil {
		return state.ErrNoAlias
	}
	return s.replyAlias(c, aliasOf(a))
}

// putAlias serves PUT …/aliases/{alias}. If-Match makes the change conditional.
func (s *Functions) putAlias(c *rest.Request, in wire.AliasChange) error {
	expected, err := rest.ExpectedRevision(c)
	if err != nil {
		return err
	}
	if f := c.View().Function(rest.AppOf(c.R), state.FunctionName(c.R.PathValue("name"))); f != nil {
		if old := f.Alias(state.AliasName(c.R.PathValue("alias"))); old != nil {
			wire.KeepUnknown(c.Known(), &in, wire.AliasChange{
				Version: uint64(old.Version), Other: uint64(old.Other), OtherWeight: old.OtherWeight, Description: old.Description,
			})
		} else if runtimeinfo.Of(f.Newest().Config.GetRuntime()).LambdaAPI {
			c.W.Header().Add(wire.HeaderWarning, "the ARN in a handler's context ends in its version, and not in the alias as on AWS; "+
				"if the code chooses its stage by that, use a variable instead")
		}
	}
	return s.moveAlias(c, c.R.PathValue("alias"), in, expected, false)
}

// moveAlias commits an alias and sends it as the response.
func (s *Functions) moveAlias(c *rest.Request, name string, in wire.AliasChange, expected uint64, rollback bool) error {
	if err := s.prepareTargets(c, name, in, rollback); err != nil {
		return err
	}
	result, err := c.Propose(&clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{
		App: string(rest.AppOf(c.R)), Function: c.R.PathValue("name"), ExpectedRevision: expected, Rollback: rollback,
		Alias: &clusterpb.Alias{
			Name: name, Version: in.Version, Other: in.Other, OtherWeight: in.OtherWeight, Description: in.Description,
		},
	}}})
	if err != nil {
		return err
	}
	warnings, err := s.Deployer.HandOver(c.R.Context(), s.Control.View(), state.Index(result.GetIndex()), rest.AppOf(c.R), state.FunctionName(c.R.PathValue("name")))
	if err != nil {
		return err
	}
	for _, warning := range warnings {
		c.W.Header().Add(wire.HeaderWarning, warning)
	}
	return s.replyAlias(c, wire.Alias{
		Name: name, Version: result.GetVersion(), Other: in.Other, OtherWeight: in.OtherWeight,
		Description: in.Description, Revision: result.GetRevision(), Updated: s.Clock.Now().UTC(),
	})
}

// prepareTargets refuses to send an alias's calls to a version whose code no reachable node has, or
// that would misread its events. It starts the instances that those calls need.
func (s *Functions) prepareTargets(c *rest.Request, name string, in wire.AliasChange, rollback bool) error {
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	f := view.Function(rest.AppOf(c.R), state.FunctionName(c.R.PathValue("name")))
	if f == nil {
		return nil // the state refuses it
	}
	targets := []state.VersionNumber{state.VersionNumber(in.Version), state.VersionNumber(in.Other)}
	if rollback && in.Version == 0 {
		targets[0] = f.Previous(f.Alias(state.AliasName(name)))
	} else if in.Version == 0 {
		targets[0] = f.Versions[len(f.Versions)-1].Key.Number
	}
	for _, n := range targets {
		if v := f.Version(n); v != nil {
			if err := deploy.CheckCode(c.R.Context(), s.Code.Missing, v.Config); err != nil {
				return fmt.Errorf("version %d: %w", n, err)
			}
		}
	}
	if f.Version(targets[0]) != nil && f.Version(targets[1]) != nil {
		split := &state.Alias{Name: state.AliasName(name), Version: targets[0], Other: targets[1]}
		for t := range view.FunctionTriggers(f.Key()) {
			if err := trigger.CheckSplit(view, t, split); err != nil {
				return err
			}
		}
	}
	for i, weight := range []float64{1 - in.OtherWeight, in.OtherWeight} {
		if v := f.Version(targets[i]); v != nil && weight <= 1 { // the state refuses other weights
			s.Instances.Warm(c.R.Context(), view, deploy.Move{From: f.Alias(state.AliasName(name)), To: v, Weight: weight})
		}
	}
	return nil
}

// replyAlias sends an alias with its ETag.
func (s *Functions) replyAlias(c *rest.Request, a wire.Alias) error {
	c.W.Header().Set("ETag", rest.RevisionTag(a.Revision))
	return c.Reply(http.StatusOK, a)
}

// deleteAlias serves DELETE …/aliases/{alias}.
func (s *Functions) deleteAlias(c *rest.Request) error {
	return c.Commit(&clusterpb.Command{Op: &clusterpb.Command_DeleteAlias{DeleteAlias: &clusterpb.DeleteAlias{
		App: string(rest.AppOf(c.R)), Function: c.R.PathValue("name"), Name: c.R.PathValue("alias"),
	}}})
}

// rollback serves POST …/rollback. It moves the alias to the requested version, or else
// to the one that had its traffic before.
func (s *Functions) rollback(c *rest.Request, in wire.RollbackRequest) error {
	if in.Alias == "" {
		in.Alias = string(state.Live)
	}
	f, err := findFunction(c)
	if err != nil {
		return err
	}
	a := f.Alias(state.AliasName(in.Alias))
	if a == nil {
		return state.ErrNoAlias
	}
	return s.moveAlias(c, in.Alias, wire.AliasChange{Version: in.Version, Description: a.Description}, 0, true)
}
