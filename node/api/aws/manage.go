package aws

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
)

const (
	// MaxCreated is the number of queues or tables in an app at which its functions cannot create more.
	MaxCreated = 1000
	// MaxConflicts limits the retries of a change that races with others.
	MaxConflicts = 10
)

// MayManage authorizes creating, changing or deleting a source, and includes [Request.NeedVoter]. A caller
// other than a function needs the deploy scope. A function without a list of permissions may manage only
// what a function has created.
func (r *Request) MayManage(s *clusterpb.Source) error {
	key := state.SourceKeyOf(s)
	r.source = key
	switch {
	case !r.Caller.IsFunction():
		if err := r.Caller.Allows(auth.Deploy, key.App); err != nil {
			return err
		}
		return r.NeedVoter()
	case r.Caller.Function.Config.GetPermissions() == nil && !s.GetCreatedByFunction():
		return ErrDenied.New("A function may call %s only for %ss that a function created; use `covey %[2]s` for %s.", r.Operation, key.Kind, key.Name)
	}
	return r.May(permission.Manage, key)
}

// Save stores a source, unless another request has changed or created it meanwhile.
func (r *Request) Save(ctx context.Context, control rest.Control, s *clusterpb.Source) error {
	if s.GetRevision() == 0 {
		return r.propose(ctx, control, state.Create(s))
	}
	return r.propose(ctx, control, state.PutAt(s, s.GetRevision()))
}

// Remove deletes the definition of a source. It fails while a trigger uses the source, or if it has changed.
func (r *Request) Remove(ctx context.Context, control rest.Control, s *clusterpb.Source) error {
	return r.propose(ctx, control, state.DeleteStored(s))
}

func (r *Request) propose(ctx context.Context, control rest.Control, cmd *clusterpb.Command) error {
	cmd.Id = rest.NewID()
	if _, err := proto.Marshal(cmd); err != nil {
		return r.service.Invalid.New("Names and values must be UTF-8.")
	}
	result, err := control.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	return state.Refused(result)
}

// Refused reports whether an error of [Request.Save] or [Request.Remove] is a refusal with that code.
func Refused(err error, code clusterpb.RefusalCode) bool {
	e, ok := errors.AsType[*state.RefusalError](err)
	return ok && e.Code == code
}
