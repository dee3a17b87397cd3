package contract

import (
	"context"
	"maps"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/grpcplugin"
	"github.com/covey-dev/covey/plugins/grpcplugin/functionpb"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// ThroughSDK is the [Call] of the Go SDK.
func ThroughSDK(ctx context.Context, op, target string, attributes map[string]string, payload []byte) ([]byte, map[string]string, error) {
	request := &frame.HostRequest{Op: op, Target: target, ContentType: attributes["type"]}
	delete(attributes, "type")
	for name, value := range attributes {
		request.Attributes = append(request.Attributes, frame.Attribute{Name: name, Value: value})
	}
	body, result, err := runtimesdk.HostCall(ctx, request, payload)
	reply := map[string]string{"type": result.ContentType}
	for _, a := range result.Attributes {
		reply[a.Name] = a.Value
	}
	return body, reply, err
}

// ThroughGRPC is the [Call] of package grpcplugin.
func ThroughGRPC(ctx context.Context, op, target string, attributes map[string]string, payload []byte) ([]byte, map[string]string, error) {
	request := &functionpb.CallRequest{Operation: op, Target: target, ContentType: attributes["type"], Attributes: attributes, Payload: payload}
	delete(attributes, "type")
	resp, err := grpcplugin.Call(ctx, request)
	reply := map[string]string{"type": resp.GetContentType()}
	maps.Copy(reply, resp.GetAttributes())
	return resp.GetPayload(), reply, err
}
