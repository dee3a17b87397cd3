package submission

import (
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
)

// Status returns the API's form of a call's status.
func Status(app state.AppName, s *async.Status) wire.Invocation {
	var output *wire.ObjectRef
	if to := s.Output; to != nil {
		output = &wire.ObjectRef{Bucket: to.Bucket, Key: to.Key, ETag: to.ETag}
	}
	var waitReason string
	if stage := s.Stage(); stage == async.StageDelayed || stage == async.StageRetrying {
		waitReason = stage
	}
	return wire.Invocation{
		ID: s.ID, App: string(app), Function: s.Function, Version: s.Version, Status: s.Status, Attempts: s.Attempts, LostNodes: s.LostNodes, Reason: s.Reason,
		Accepted: s.Accepted, Next: s.Next, Finished: s.Finished, Node: s.Node, Took: wire.Duration(s.Took),
		HTTPStatus: s.HTTPStatus, ContentType: s.ContentType, Bytes: s.Bytes, Error: s.Error, Job: s.Job, ExitCode: s.ExitCode,
		InputSHA256: s.Input, Dropped: s.Dropped, Final: s.Final, Name: s.Name, Output: output, StartedExecution: s.StartedExecution,
		Group: s.Group, Priority: s.Priority, OrderKey: s.OrderKey, Progress: s.Progress, ReplacedBy: s.ReplacedBy, WaitReason: waitReason, Cancelling: s.Cancelling,
		After: s.After,
	}
}

// WithResponse returns a call's status, and its response if the status holds all of that.
func WithResponse(app state.AppName, s *async.Status) wire.FoundInvocation {
	found := wire.FoundInvocation{Invocation: Status(app, s)}
	if s.Status == dispatch.StatusSucceeded && !s.Dropped && s.Output == nil && int64(len(s.Body)) == s.Bytes {
		found.Response = s.Body
		if s.Body == nil {
			found.Response = []byte{}
		}
	}
	return found
}

// Group converts a group's counts to their API form.
func Group(name string, g *eventspb.GroupInfo) wire.Group {
	out := wire.Group{Group: name, Waiting: g.GetWaiting(), Running: g.GetRunning(), Succeeded: g.GetSucceeded(), Failed: g.GetFailed(), Cancelled: g.GetCancelled()}
	out.Total = out.Waiting + out.Running + out.Succeeded + out.Failed + out.Cancelled
	return out
}
