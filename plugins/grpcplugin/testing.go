package grpcplugin

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/covey-dev/covey/plugins/grpcplugin/functionpb"
)

// Platform handles platform calls in a unit test. Package github.com/covey-dev/covey/plugins/sdk/go/coveytest has one
// that keeps its data in memory. The content type is the attribute "covey-content-type", in both directions.
type Platform func(ctx context.Context, op, target string, attributes map[string]string, payload []byte) (output []byte, replyAttributes map[string]string, err error)

type platformKey struct{}

// WithPlatform returns a context whose platform calls go to p, for testing a [Function] without a node.
func WithPlatform(ctx context.Context, p Platform) context.Context {
	return context.WithValue(ctx, platformKey{}, p)
}

// Typed returns the type and the message. Through it, the in-memory platform passes errors between the Go packages.
func (e *Error) Typed() (errorType, message string) { return e.Type, e.Message }

func (p Platform) call(ctx context.Context, req *functionpb.CallRequest) (*functionpb.CallResponse, error) {
	const contentType = "covey-content-type"
	attributes := map[string]string{}
	maps.Copy(attributes, req.GetAttributes())
	if req.GetContentType() != "" {
		attributes[contentType] = req.GetContentType()
	}
	output, reply, err := p(ctx, req.GetOperation(), req.GetTarget(), attributes, req.GetPayload())
	var typed interface{ Typed() (string, string) }
	if errors.As(err, &typed) {
		errorType, message := typed.Typed()
		err = &Error{Type: errorType, Message: message}
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", req.GetOperation(), req.GetTarget(), err)
	}
	resp := &functionpb.CallResponse{Payload: output, ContentType: reply[contentType], Attributes: maps.Clone(reply)}
	delete(resp.Attributes, contentType)
	return resp, nil
}
