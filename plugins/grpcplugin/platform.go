package grpcplugin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/covey-dev/covey/plugins/grpcplugin/functionpb"
)

// Invoke calls another function of the same app and returns its output.
func Invoke(ctx context.Context, function string, payload []byte) ([]byte, error) {
	resp, err := Call(ctx, &functionpb.CallRequest{Operation: "invoke", Target: function, Payload: payload})
	return resp.GetPayload(), err
}

// Send publishes an event to "queue/NAME", "topic/NAME", "bus/NAME" or "stream/NAME".
func Send(ctx context.Context, source string, payload []byte) error {
	_, err := Call(ctx, &functionpb.CallRequest{Operation: "send", Target: source, Payload: payload})
	return err
}

// Get reads "table/NAME/KEY" or "bucket/NAME/KEY". A missing item is an *[Error] of
// type "NotFound".
func Get(ctx context.Context, item string) ([]byte, error) {
	resp, err := Call(ctx, &functionpb.CallRequest{Operation: "get", Target: item})
	return resp.GetPayload(), err
}

// Put writes "table/NAME/KEY" or "bucket/NAME/KEY".
func Put(ctx context.Context, item string, value []byte) error {
	_, err := Call(ctx, &functionpb.CallRequest{Operation: "put", Target: item, Payload: value})
	return err
}

// Call makes any platform call, and adds the invocation's request id and trace to it.
// Here and in the shorthands above, ctx must derive from the context of [Function.Invoke], or from [WithPlatform].
func Call(ctx context.Context, req *functionpb.CallRequest) (*functionpb.CallResponse, error) {
	if p, ok := ctx.Value(platformKey{}).(Platform); ok {
		return p.call(ctx, req)
	}
	in, ok := ctx.Value(invocationKey{}).(invocation)
	if !ok {
		return nil, errors.New("call the platform: the context does not belong to an invocation")
	}
	client, err := in.platform.connect(in.request.GetPlatformAddress())
	if err != nil {
		return nil, fmt.Errorf("connect to the node: %w", err)
	}
	attributes := map[string]string{}
	if trace := in.request.GetTrace(); trace != "" {
		attributes["covey-trace"] = trace
	}
	maps.Copy(attributes, req.GetAttributes())
	resp, err := client.Call(ctx, &functionpb.CallRequest{
		Operation: req.GetOperation(), Target: req.GetTarget(), Payload: req.GetPayload(), ContentType: req.GetContentType(),
		Attributes: attributes, RequestId: in.request.GetRequestId(),
	}, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if failure := resp.GetError(); failure != nil {
		err = &Error{Type: failure.GetType(), Message: failure.GetMessage()}
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", req.GetOperation(), req.GetTarget(), err)
	}
	return resp, nil
}

type invocationKey struct{}

// invocation is the context value that leads Call back to the node.
type invocation struct {
	request  *Request
	platform *platform
}

// platform is the connection to the node. It opens on first use and lasts as long as the process.
type platform struct {
	once sync.Once
	conn *grpc.ClientConn
	err  error
}

func (p *platform) connect(address string) (functionpb.PlatformServiceClient, error) {
	p.once.Do(func() {
		p.conn, p.err = grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	})
	return functionpb.NewPlatformServiceClient(p.conn), p.err
}
