package broker

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// notLeaderError is what a node answers that does not lead. Nothing was done.
type notLeaderError struct{ leader string }

// Error names the leader.
func (e *notLeaderError) Error() string {
	if e.leader == "" {
		return "node does not lead the event plane, and knows no leader"
	}
	return "node does not lead the event plane, " + e.leader + " does"
}

// Unwrap makes it an ErrUnavailable to those who do not look for the leader.
func (e *notLeaderError) Unwrap() error { return events.ErrUnavailable }

// errorKind is one line of the table that toStatus and fromStatus share.
type errorKind struct {
	kind eventspb.ErrorKind
	code codes.Code
	err  error
}

// errorKinds returns the errors that keep their meaning between nodes.
func errorKinds() []errorKind {
	return []errorKind{
		{eventspb.ErrorKind_ERROR_KIND_OUTCOME_UNKNOWN, codes.Aborted, events.ErrOutcomeUnknown},
		{eventspb.ErrorKind_ERROR_KIND_OVERLOADED, codes.ResourceExhausted, events.ErrOverloaded},
		{eventspb.ErrorKind_ERROR_KIND_DISK_FULL, codes.ResourceExhausted, events.ErrDiskFull},
		{eventspb.ErrorKind_ERROR_KIND_NOT_FOUND, codes.NotFound, events.ErrNotFound},
		{eventspb.ErrorKind_ERROR_KIND_INVALID, codes.InvalidArgument, events.ErrInvalid},
		{eventspb.ErrorKind_ERROR_KIND_NOT_LEADER, codes.Unavailable, events.ErrUnavailable},
	}
}

// toStatus turns an error into what crosses to another node.
func toStatus(err error) error {
	if err == nil {
		return nil
	}
	var detail *eventspb.ErrorDetail
	code := codes.Internal
	for _, k := range errorKinds() {
		if errors.Is(err, k.err) {
			detail, code = &eventspb.ErrorDetail{Kind: k.kind}, k.code
			break
		}
	}
	if e, ok := errors.AsType[*notLeaderError](err); ok {
		detail.Leader = e.leader
	}
	if detail == nil {
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			return status.FromContextError(err).Err()
		}
		return status.Error(code, err.Error())
	}
	s, serr := status.New(code, err.Error()).WithDetails(detail)
	if serr != nil {
		return status.Error(code, err.Error())
	}
	return s.Err()
}

// remoteError is an error from another node: its text, and the error of ours that it
// stands for.
type remoteError struct {
	text string
	kind error
}

// Error returns the other node's text.
func (e *remoteError) Error() string { return e.text }

// Unwrap returns the error of package events.
func (e *remoteError) Unwrap() error { return e.kind }

// fromStatus turns an error from another node back. What has no kind means that the
// answer was lost, and stays a status.
func fromStatus(err error) error {
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	for _, d := range s.Details() {
		detail, ok := d.(*eventspb.ErrorDetail)
		if !ok {
			continue
		}
		if detail.GetKind() == eventspb.ErrorKind_ERROR_KIND_NOT_LEADER {
			return &notLeaderError{leader: detail.GetLeader()}
		}
		for _, k := range errorKinds() {
			if k.kind == detail.GetKind() {
				return &remoteError{text: s.Message(), kind: k.err}
			}
		}
	}
	return err
}

// refusal turns an expected "no" into an error of package events.
func refusal(r *eventspb.Refusal) error {
	switch r.GetCode() {
	case eventspb.RefusalCode_REFUSAL_CODE_CONDITION:
		return &events.ConditionError{Index: int(r.GetCondition()), Item: r.GetItem()}
	case eventspb.RefusalCode_REFUSAL_CODE_CLAIM:
		return &remoteError{text: r.GetMessage(), kind: events.ErrClaimLost}
	default:
		return &remoteError{text: r.GetMessage(), kind: events.ErrInvalid}
	}
}
