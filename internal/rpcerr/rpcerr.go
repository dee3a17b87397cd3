// Package rpcerr carries Go errors across gRPC calls between nodes, so that errors.Is gives
// the same answer on both sides. Each service lists its errors in a Codec.
package rpcerr

import (
	"context"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/internal/errdefs"
)

// NotLeader is the Reason of the Kind that matches, and decodes to, a *NotLeaderError.
const NotLeader = "NOT_LEADER"

const leaderKey = "leader"

// NotLeaderError means that a node did nothing because it is not the leader.
type NotLeaderError struct {
	// Leader is the ID of the node to try next, or empty if it is unknown.
	Leader string
	// Err classifies the error for callers that do not look for the leader. It may be nil.
	Err error
}

func (e *NotLeaderError) Error() string {
	if e.Leader == "" {
		return "node is not the leader and knows of none"
	}
	return "node is not the leader; the leader is " + e.Leader
}

func (e *NotLeaderError) Unwrap() error { return e.Err }

// Kind is a sentinel error that keeps its identity between nodes.
type Kind struct {
	// Reason names the error on the wire and must never change.
	Reason string
	Code   codes.Code
	Err    error
}

// Codec translates the errors of one service.
type Codec struct {
	// Domain distinguishes this service's reasons from those of others on the same server.
	Domain string
	// Kinds are tried in order, and the first match wins.
	Kinds []Kind
}

// ToStatus converts err to a gRPC status. Context errors get their usual codes, and other
// unlisted errors become codes.Internal.
func (c Codec) ToStatus(err error) error {
	if err == nil {
		return nil
	}
	hint, notLeader := errors.AsType[*NotLeaderError](err)
	for _, k := range c.Kinds {
		info := &errdetails.ErrorInfo{Domain: c.Domain, Reason: k.Reason}
		if notLeader && k.Reason == NotLeader {
			info.Metadata = map[string]string{leaderKey: hint.Leader}
		} else if !errors.Is(err, k.Err) {
			continue
		}
		s := status.New(k.Code, err.Error())
		if detailed, err := s.WithDetails(info); err == nil {
			s = detailed
		}
		return s.Err()
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Internal, err.Error())
}

// FromStatus reverses ToStatus. An unlisted error keeps its status, so the caller can
// use the code to judge whether the call may have had an effect.
func (c Codec) FromStatus(err error) error {
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	for _, detail := range s.Details() {
		info, ok := detail.(*errdetails.ErrorInfo)
		if !ok || info.GetDomain() != c.Domain {
			continue
		}
		for _, k := range c.Kinds {
			if k.Reason != info.GetReason() {
				continue
			}
			if k.Reason == NotLeader {
				return &NotLeaderError{Leader: info.GetMetadata()[leaderKey], Err: k.Err}
			}
			return errdefs.New(k.Err, s.Message())
		}
	}
	return errdefs.New(err, s.Message()) // users see this text, and "rpc error: code = …" tells them nothing
}
