package covey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/calls"
)

// Priority says which waiting calls or messages of a queue go first.
type Priority string

// The priorities.
const (
	High   Priority = "high"
	Normal Priority = "normal"
	Low    Priority = "low"
)

// WithGroup says whose work a submitted call or a queue's message is, such as a customer's. The groups of a queue take turns.
// Without this option, it inherits the running call's group within the same app. An empty name means no group.
func WithGroup(name string) EventOption {
	chosen := frame.Attribute{Name: frame.OptionGroup, Value: name}
	if name == "" {
		chosen = frame.Attribute{Name: frame.OptionNoGroup, Value: "true"}
	}
	return func(r *frame.HostRequest) {
		overridden := func(a frame.Attribute) bool { return a.Name == frame.OptionGroup || a.Name == frame.OptionNoGroup }
		r.Attributes = append(slices.DeleteFunc(r.Attributes, overridden), chosen)
	}
}

// WithPriority lets a submitted call or a queue's message go before, or after, the others that wait.
func WithPriority(p Priority) EventOption { return WithAttribute(frame.OptionPriority, string(p)) }

// WithReplace makes a submitted call or a queue's message take the place of the waiting one with the same [WithDedup].
// If none waits, it is added. Together with [WithDelay], that is a debounce.
func WithReplace() EventOption { return WithAttribute(frame.OptionReplace, "true") }

// WithUnique makes a submission return the function's call with the same key, while that waits or runs.
// Its [Receipt] is then a duplicate. The key is free once that call has ended or has been cancelled.
func WithUnique(key string) EventOption { return WithAttribute(frame.OptionUnique, key) }

// WithAfter makes a submitted call begin when a group has no unfinished call. Its handler gets the counts from [After].
func WithAfter(group string) EventOption { return WithAttribute(frame.OptionAfter, group) }

// Ended says how the calls of a group had ended, at the moment when none was left unfinished.
type Ended = frame.After

// After returns how the group has ended for which the running call has waited. It reports false unless the call was submitted with [WithAfter].
func After(ctx context.Context) (Ended, bool) {
	return frame.ParseAfter(FromContext(ctx).Attributes[frame.AttributeAfter])
}

// Submission is one of the calls of [SubmitAll].
type Submission struct {
	Payload any
	Options []EventOption
}

// bulkCall is a call in the body of [frame.OpSubmitAll].
type bulkCall struct {
	ContentType string `json:"content_type,omitempty"`
	Body        []byte `json:"body,omitempty"`
	calls.Options
}

// SubmitAll is like [Submit] for many calls of one function, which it stores in their order and with few writes. options
// apply to all calls, and those of a call override them. It returns an ID for each call, and "" for one that has not been
// stored, or whose outcome is unknown. The error then says why. A refused call does not stop the others.
func SubmitAll(ctx context.Context, name string, calls []Submission, options ...EventOption) (ids []string, _ error) {
	receipts, err := SubmitAllWithReceipts(ctx, name, calls, options...)
	ids = make([]string, len(receipts))
	for i, receipt := range receipts {
		ids[i] = receipt.ID
	}
	return ids, err
}

// SubmitAllWithReceipts is like [SubmitAll], but also reports which calls were duplicates.
func SubmitAllWithReceipts(ctx context.Context, name string, calls []Submission, options ...EventOption) ([]Receipt, error) {
	b := &bulk{name: name, receipts: make([]Receipt, 0, len(calls))}
	var err error
	for i := 0; i < len(calls) && err == nil; i++ {
		err = b.add(ctx, calls[i].Payload, append(options[:len(options):len(options)], calls[i].Options...))
	}
	if err == nil {
		err = b.flush(ctx)
	}
	return b.receipts[:len(calls)], errors.Join(append(b.refusals, err)...)
}

// bulk collects the calls of the next request.
type bulk struct {
	name     string
	calls    []bulkCall
	bytes    int
	receipts []Receipt
	refusals []error
}

func (b *bulk) add(ctx context.Context, payload any, options []EventOption) error {
	body, contentType, err := encodePayload(payload)
	if err != nil {
		return err
	}
	call, fits := bulkCallOf(options)
	call.Body = body
	call.ContentType = contentType
	const fields = 256
	size := fields + len(body) + len(call.Group) + len(call.OrderKey) + len(call.Dedup) + len(call.Unique) + len(call.After)
	alone := !fits || contentType == "" || len(body) > calls.MaxBody // together, no content type would mean JSON
	if alone || len(b.calls) == calls.MaxCalls || b.bytes+size > calls.MaxBytes {
		if err := b.flush(ctx); err != nil {
			return err
		}
	}
	if !alone {
		b.calls = append(b.calls, call)
		b.bytes += size
		return nil
	}
	receipt, err := SubmitWithReceipt(ctx, b.name, payload, options...)
	if errors.Is(err, errInvalid) || errors.Is(err, errTooLarge) {
		b.refusals = append(b.refusals, fmt.Errorf("call %d: %w", len(b.receipts), err))
		err = nil
	}
	b.receipts = append(b.receipts, receipt)
	return err
}

// bulkCallOf returns a call with the options. fits is false if it has attributes, for which it needs a request of its own.
func bulkCallOf(options []EventOption) (call bulkCall, fits bool) {
	var request frame.HostRequest
	for _, option := range options {
		option(&request)
	}
	for _, a := range request.Attributes {
		if found, err := call.Set(a.Name, a.Value); !found || err != nil {
			return call, false
		}
	}
	return call, true
}

func (b *bulk) flush(ctx context.Context) error {
	if len(b.calls) == 0 {
		return nil
	}
	var reply struct {
		IDs        []string
		Refused    []struct{ Reason string }
		Duplicates []struct{ Original string }
	}
	if err := callJSON(ctx, &frame.HostRequest{Op: frame.OpSubmitAll, Target: b.name}, map[string]any{"calls": b.calls}, &reply); err != nil {
		return err
	}
	if len(reply.IDs) != len(b.calls) {
		return fmt.Errorf("submit %d calls of %s: the reply has %d IDs", len(b.calls), b.name, len(reply.IDs))
	}
	// The original of a duplicate may be in this request too. It is then the first call with that ID.
	firsts := map[string]int{}
	for _, id := range reply.IDs {
		firsts[id]++
	}
	for _, d := range reply.Duplicates {
		firsts[d.Original]--
	}
	for _, id := range reply.IDs {
		if id == "" && len(reply.Refused) > 0 {
			b.refusals = append(b.refusals, fmt.Errorf("call %d: %w", len(b.receipts), &Error{Type: frame.ErrorInvalid, Message: reply.Refused[0].Reason, Platform: true}))
			reply.Refused = reply.Refused[1:]
		}
		b.receipts = append(b.receipts, Receipt{ID: id, Duplicate: firsts[id] <= 0})
		firsts[id]--
	}
	b.calls = nil
	b.bytes = 0
	return nil
}

// callJSON makes a host call whose body and reply are JSON. in may be nil.
func callJSON(ctx context.Context, request *frame.HostRequest, in, out any) error {
	body, _, err := encode(in)
	if err != nil {
		return err
	}
	reply, err := callHost(ctx, request, body)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(reply.body, out); err != nil {
		return fmt.Errorf("decode the reply to %s: %w", request.Op, err)
	}
	return nil
}
