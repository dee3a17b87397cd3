package auth

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/permission"
)

// Caller is the function behind a request.
type Caller struct {
	Version state.VersionKey
	// Config has the version's permissions and secrets. It travels with the caller, because an
	// instance can run before its version is committed and after it is deleted.
	Config *clusterpb.VersionConfig
	// Depth and Trace apply to the invocations and events that the request causes.
	Depth uint8
	Trace string
	// Backlog means that no client waits for the request, nor for the calls that it causes.
	Backlog bool
	// Queue has delivered the call that makes the request, whose ID is RequestID. Both may be empty.
	Queue, RequestID string
	// Nonce is that of the version. Only [FunctionKeys.Issue] needs it.
	Nonce uint64
	// Log, if set, writes to the function's log.
	Log func(message string)

	guard *Guard
}

// CallerOf returns the caller that an instance is.
func CallerOf(g executor.Guest) Caller {
	return Caller{Version: g.Source.Key, Config: g.Source.Config, Nonce: g.Source.Nonce, Log: g.Log}
}

// ID returns "app/function:version".
func (c Caller) ID() state.TokenID {
	return state.TokenID(fmt.Sprintf("%s/%s:%d", c.Version.App, c.Version.Function, c.Version.Number))
}

// MayCheckpoint returns an error that wraps [ErrDenied] unless the executions of a function are the caller's own.
func (c Caller) MayCheckpoint(app state.AppName, function state.FunctionName) error {
	if c.Version.App != app || c.Version.Function != function {
		return fmt.Errorf("%w: a function may checkpoint only its own executions", ErrDenied)
	}
	return nil
}

// Guard enforces the permissions of functions. It is safe for concurrent use.
type Guard struct {
	View func() *state.View
	// Stale suspends what can be revoked: the grants of other apps, and presigned URLs.
	Stale Staleness
	// Observe, if set, is told of each generalized request and must not block.
	Observe func(function state.FunctionKey, q permission.Request, allowed bool)
	// Denied, if set, is told of each denial and must not block.
	Denied func(Caller, permission.Request)
}

// Check returns an error that wraps [ErrDenied] or [ErrStale] unless the function may do q. q.App must be set.
func (g *Guard) Check(c Caller, q permission.Request) error {
	if err := g.Stale.Check(); err != nil && q.App != string(c.Version.App) {
		return err
	}
	err := g.View().Permits(c.Version.App, state.PermissionsOf(c.Config), q)
	if err != nil && g.Denied != nil {
		g.Denied(c, q)
	}
	if g.Observe != nil {
		list := permission.List(c.Config.GetPermissions().GetRules())
		if q.App == string(c.Version.App) {
			q.App = ""
		}
		g.Observe(c.Version.FunctionKey(), list.Generalize(q), err == nil)
	}
	if err == nil {
		return nil
	}
	err = permissionError(fmt.Sprintf("%s may not %s %s %.100s: %v", c.ID(), q.Action, q.Kind, q.Name, err))
	if c.Log != nil { // the response to a HEAD request has no message
		c.Log(err.Error())
	}
	return err
}

// FromGuard reports whether err is a denial by [Guard.Check].
func FromGuard(err error) bool {
	_, ok := errors.AsType[permissionError](err)
	return ok
}

type permissionError string

func (e permissionError) Error() string      { return string(e) }
func (permissionError) Is(target error) bool { return target == ErrDenied }

// Principal returns the principal of a function. It has no scopes, so only [Principal.May]
// allows it anything.
func (g *Guard) Principal(c Caller) Principal {
	c.guard = g
	return Principal{ID: c.ID(), App: c.Version.App, Function: &c}
}

// May authorizes an operation on a resource: a function by its permissions, and any other
// caller by the scope. q.App must be set.
func (p Principal) May(scope Action, q permission.Request) error {
	if f := p.Function; f != nil {
		return f.guard.Check(*f, q)
	}
	return p.Allows(scope, state.AppName(q.App))
}

// MayWriteObject is May for a write to a bucket. Like SQL, a write to a function's state bucket bypasses its
// own checks, so it needs the deploy scope. A function has permissions instead of scopes.
func (p Principal) MayWriteObject(q permission.Request, stateBucket bool) error {
	if err := p.May(Invoke, q); err != nil {
		return err
	}
	if stateBucket && !p.IsFunction() {
		return p.May(Deploy, q)
	}
	return nil
}

// Lists reports whether a listing of an app's resources includes this one. It records nothing.
func (p Principal) Lists(kind, app, name string) bool {
	f := p.Function
	q := permission.Request{Kind: kind, App: app, Name: name, Action: permission.Describe}
	return f == nil || f.guard.View().Permits(f.Version.App, state.PermissionsOf(f.Config), q) == nil
}
