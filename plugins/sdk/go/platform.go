package covey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// Platform handles host calls in a unit test. Package coveytest has one that keeps its data in memory.
// op is one of the names in plugins/frame/operation.go, such as "send" or "get". The content type
// is the attribute "covey-content-type", in both directions.
type Platform func(ctx context.Context, op, target string, attributes map[string]string, payload []byte) (output []byte, replyAttributes map[string]string, err error)

// WithPlatform returns a context whose host calls go to p, for testing a handler
// without a node. ctx should come from [NewContext].
func WithPlatform(ctx context.Context, p Platform) context.Context {
	return context.WithValue(ctx, hosting.PlatformKey{}, p)
}

// hostReply is the result of a host call.
type hostReply struct {
	body        []byte
	contentType string
	attributes  frame.Attributes
}

// number returns a numeric attribute, or 0 if it is missing.
func (a *hostReply) number(name string) uint64 {
	n, _ := strconv.ParseUint(a.attributes.Get(name), 10, 64)
	return n
}

// callHost makes a host call and adds the operation and target to any error.
func callHost(ctx context.Context, request *frame.HostRequest, payload []byte) (*hostReply, error) {
	reply, err := route(ctx, request, payload)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", request.Op, request.Target, err)
	}
	return reply, nil
}

// errNoCall is returned for a host call made outside a handler.
var errNoCall = errors.New("the context does not belong to a call")

func route(ctx context.Context, request *frame.HostRequest, payload []byte) (*hostReply, error) {
	if p, ok := ctx.Value(hosting.PlatformKey{}).(Platform); ok {
		return callFake(ctx, p, request, payload)
	}
	c := fromContext(ctx)
	if c == nil || c.runtime == nil {
		return nil, errNoCall
	}
	request.RequestID = c.invocation.RequestID
	if c.invocation.Trace != "" && request.Attributes.Get(frame.OptionTrace) == "" {
		request.Attributes = append(request.Attributes, frame.Attribute{Name: frame.OptionTrace, Value: c.invocation.Trace})
	}
	if deadline, ok := ctx.Deadline(); ok {
		request.Remaining = time.Until(deadline)
	}
	return c.runtime.hostCall(ctx, request, payload)
}

// callFake sends a host call to a test's Platform.
func callFake(ctx context.Context, p Platform, request *frame.HostRequest, payload []byte) (*hostReply, error) {
	const contentType = "covey-content-type"
	attributes := map[string]string{}
	maps.Copy(attributes, toMap(request.Attributes))
	if request.ContentType != "" {
		attributes[contentType] = request.ContentType
	}
	body, replyAttributes, err := p(ctx, request.Op, request.Target, attributes, payload)
	if err != nil {
		return nil, err
	}
	reply := &hostReply{body: body, contentType: replyAttributes[contentType]}
	for name, value := range replyAttributes {
		if name != contentType {
			reply.attributes = append(reply.attributes, frame.Attribute{Name: name, Value: value})
		}
	}
	return reply, nil
}

// encodePayload is [encode] for a call or an event. Bytes need a content type, because a payload without one counts as JSON.
func encodePayload(payload any) ([]byte, string, error) {
	if data, ok := payload.([]byte); ok {
		// The parameter lets a version that was deployed without exact values go on parsing such bytes as JSON.
		return data, value.TypeBytes + "; type=bytes", nil
	}
	if text, ok := payload.(string); ok && !utf8.ValidString(text) {
		return nil, "", fmt.Errorf("encode payload: %w", value.ErrNotUTF8)
	}
	return encode(payload)
}

// encode returns the bytes and content type of a payload. Values other than bytes and
// strings are encoded as JSON.
func encode(payload any) ([]byte, string, error) {
	switch p := payload.(type) {
	case nil:
		return nil, "", nil
	case []byte:
		return p, "", nil
	case json.RawMessage:
		return p, "application/json", nil
	case string:
		return []byte(p), "text/plain; charset=utf-8", nil
	}
	body, err := json.Marshal(payload)
	if err != nil {
		return nil, "", fmt.Errorf("encode payload: %w", err)
	}
	return body, "application/json", nil
}

// Invoke calls another function in the same app and returns its output. name may have a
// qualifier, as in "resize:3" or "resize:beta". ctx must come from a handler or
// [OnInit], and its deadline applies to the call. If the function fails, the error
// wraps an *[Error]. An error that wraps [ErrNotStarted] is safe to retry.
// See [Source.Send] for payload.
func Invoke(ctx context.Context, name string, payload any) ([]byte, error) {
	body, contentType, err := encodePayload(payload)
	if err != nil {
		return nil, err
	}
	reply, err := callHost(ctx, &frame.HostRequest{Op: frame.OpInvoke, Target: name, ContentType: contentType}, body)
	if err != nil {
		return nil, err
	}
	return reply.body, nil
}

// Submit invokes another function asynchronously and returns the call's id once it is
// persisted. The call survives a restart of every node and is retried on failure. See
// [Source.Send] for payload and options.
func Submit(ctx context.Context, name string, payload any, options ...EventOption) (id string, err error) {
	receipt, err := SubmitWithReceipt(ctx, name, payload, options...)
	return receipt.ID, err
}

// Receipt confirms a submitted call.
type Receipt struct {
	ID string
	// Duplicate means that an earlier call has the same [WithDedup] or [WithUnique], so this one will not run. ID is then that call's.
	Duplicate bool
}

// SubmitWithReceipt is like [Submit], but also reports whether the call was a duplicate.
func SubmitWithReceipt(ctx context.Context, name string, payload any, options ...EventOption) (Receipt, error) {
	return send(ctx, frame.OpSubmit, name, payload, options)
}
