// Package grpcplugin makes a stock go-plugin gRPC plugin a Covey function:
//
//	plugin.Serve(&plugin.ServeConfig{
//		HandshakeConfig: grpcplugin.Handshake(),
//		Plugins:         plugin.PluginSet{grpcplugin.Name: &grpcplugin.Plugin{Impl: greeter{}}},
//		GRPCServer:      grpcplugin.NewServer,
//	})
//
// It is a thin layer over functionpb/function.proto and links no other part of Covey.
// docs/guides/grpc-plugin.md is the guide.
package grpcplugin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"strings"
	"time"

	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/plugins/grpcplugin/functionpb"
)

const (
	// Name is the function's key in a plugin.PluginSet.
	Name = "function"
	// Version is the go-plugin protocol version that stands for function.proto over gRPC.
	Version = 1
)

// Request is one invocation. The function may keep it.
type Request = functionpb.InvokeRequest

// Response is the result of an invocation. A nil *Response is an empty result.
type Response = functionpb.InvokeResponse

// Function is the interface that a plugin implements.
type Function interface {
	// Invoke runs one invocation, whose deadline is that of ctx. Calls overlap unless
	// the function is deployed with a concurrency of 1.
	Invoke(ctx context.Context, req *Request) (*Response, error)
}

// Error is an error with a type that callers can branch on. A [Function] may return
// one, and [Call] returns one when the node or the invoked function reports a failure.
type Error struct {
	// Type is a short, stable name such as "NotFound".
	Type    string
	Message string
	// Final means that an event or an asynchronous call is not retried. Otherwise RetryAfter, if it is
	// positive, replaces the backoff before the next attempt. Both apply only to a [Function]'s own error.
	Final      bool
	RetryAfter time.Duration
}

// Error returns the type and the message.
func (e *Error) Error() string { return e.Type + ": " + e.Message }

// Handshake returns the magic cookie and the protocol version that a node expects.
func Handshake() plugin.HandshakeConfig {
	return plugin.HandshakeConfig{ProtocolVersion: Version, MagicCookieKey: "COVEY_PLUGIN", MagicCookieValue: "1"}
}

// NewServer is plugin.DefaultGRPCServer without gRPC's 4 MiB limit on requests, which
// is lower than the node's own limit.
func NewServer(opts []grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(opts, grpc.MaxRecvMsgSize(math.MaxInt32))...)
}

// Plugin is the plugin.GRPCPlugin of a function.
type Plugin struct {
	plugin.NetRPCUnsupportedPlugin
	// Impl is the function to serve. A host leaves it nil.
	Impl Function
}

var _ plugin.GRPCPlugin = (*Plugin)(nil)

// GRPCServer registers Impl with s. go-plugin calls it in the plugin.
func (p *Plugin) GRPCServer(_ *plugin.GRPCBroker, s *grpc.Server) error {
	functionpb.RegisterFunctionServiceServer(s, &server{impl: p.Impl})
	return nil
}

// GRPCClient returns a [functionpb.FunctionServiceClient]. go-plugin calls it in the host.
func (*Plugin) GRPCClient(_ context.Context, _ *plugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return functionpb.NewFunctionServiceClient(conn), nil
}

type server struct {
	functionpb.UnimplementedFunctionServiceServer
	impl     Function
	platform platform
}

// Invoke runs the function and turns its error or panic into a typed error.
func (s *server) Invoke(ctx context.Context, req *Request) (resp *Response, _ error) {
	defer func() {
		if v := recover(); v != nil {
			resp = errorResponse("Panic", fmt.Sprint(v))
			resp.Error.Stack = errorText(string(debug.Stack()))
			resp.Error.Unhandled = true
		}
	}()
	resp, err := s.impl.Invoke(context.WithValue(ctx, invocationKey{}, invocation{req, &s.platform}), req)
	if typed, ok := errors.AsType[*Error](err); ok {
		failed := errorResponse(typed.Type, typed.Message)
		failed.Error.Final = typed.Final
		failed.Error.RetryAfterMs = uint64(max(typed.RetryAfter.Milliseconds(), 0))
		return failed, nil
	}
	if err != nil {
		return errorResponse("Error", err.Error()), nil
	}
	return resp, nil
}

func errorResponse(errorType, message string) *Response {
	return &Response{Error: &functionpb.Error{Type: errorText(errorType), Message: errorText(message)}}
}

// errorText makes s valid for protobuf and short enough for the node.
func errorText(s string) string { return strings.ToValidUTF8(s[:min(len(s), 16<<10)], "?") }
