package submission

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// maxRefusal limits the reason for refusing one call, which may quote its payload.
const maxRefusal = 1 << 10

// Bulk is a request with several calls of one function.
type Bulk struct {
	wire.Submissions
	// Shared has what the calls have in common, except for their attributes.
	Shared plugins.Call
	// NameObjects authorizes the input and the output of a call, and sets them.
	NameObjects func(call *dispatch.Submission, input, output *wire.ObjectRef) error

	packed bool
}

// Unpack sets b.Submissions from a body of the type [wire.PackedType]. The payloads remain parts of body.
func (b *Bulk) Unpack(body []byte, unmarshal func(text []byte, out any) error) error {
	head, payloads, _ := bytes.Cut(body, []byte("\n"))
	if err := unmarshal(head, &b.Submissions); err != nil {
		return err
	}
	for i := range b.Calls {
		call := &b.Calls[i]
		if call.Body != nil || call.Size < 0 || call.Size > len(payloads) {
			return invalid("call %d of a packed request must have no body, and the size of a payload that follows the first line", i)
		}
		call.Body, payloads = payloads[:call.Size:call.Size], payloads[call.Size:]
		call.Size = 0
	}
	if len(payloads) > 0 {
		return invalid("%d bytes follow the last payload", len(payloads))
	}
	b.packed = true
	return nil
}

// Submit stores the calls that are valid. It also returns all calls, with what has become of each.
func (b *Bulk) Submit(ctx context.Context, store Calls) (out wire.Submitted, _ []dispatch.Submission, _ error) {
	if err := checkRequest(b.Submissions); err != nil {
		return out, nil, err
	}
	attributes, err := headerAttributes(b.Attributes)
	if err != nil {
		return out, nil, err
	}
	shared := b.Shared
	shared.Supply(attributes)
	all := make([]dispatch.Submission, len(b.Calls))
	valid := make([]*dispatch.Submission, 0, len(all))
	for i := range all {
		call, one := &all[i], &b.Calls[i]
		*call = dispatch.Submission{Call: shared, Watched: b.Watched, InputName: one.Name}
		call.RequestID = one.ID
		call.ContentType = one.ContentType
		if !b.packed {
			call.ContentType = cmp.Or(one.ContentType, "application/json")
		}
		call.Body = one.Body
		call.Key = one.RoutingKey
		if err := b.NameObjects(call, one.Input, one.Output); err != nil {
			return out, nil, err
		}
		call.Refused = apply(call, one.CallOptions)
		if call.Refused == nil && len(one.Attributes) > 0 {
			call.Refused = b.supplyOwn(call, attributes, one.Attributes)
		}
		if call.Refused == nil {
			valid = append(valid, call)
		}
	}
	if len(valid) > 0 {
		if err := store.Accept(ctx, b.Key, valid...); err != nil {
			return out, nil, err
		}
	}
	out.Executions = map[string]string{}
	for i := range all {
		switch call, id := &all[i], b.Calls[i].ID; {
		case call.Refused != nil:
			failure := rest.FailureOf(call.Refused)
			reason := strings.ToValidUTF8(failure.Detail[:min(len(failure.Detail), maxRefusal)], "")
			out.Refused = append(out.Refused, wire.RefusedSubmission{ID: id, Reason: reason, Code: failure.Code})
		case call.Started != nil:
			out.Executions[id] = call.Started.Execution
		case call.RequestID != id: // in a repeated request all are duplicates, so only the ID tells
			out.Duplicates = append(out.Duplicates, wire.DuplicateSubmission{ID: id, Original: call.RequestID})
		}
	}
	return out, all, nil
}

// supplyOwn gives a call both the attributes of all calls and its own.
func (b *Bulk) supplyOwn(call *dispatch.Submission, shared, own map[string]string) error {
	own, err := headerAttributes(own)
	if err != nil {
		return err
	}
	all := maps.Clone(shared)
	maps.Copy(all, own)
	call.Attributes = slices.Clone(b.Shared.Attributes)
	call.Supply(all)
	return nil
}

// checkRequest applies the limits of a request.
func checkRequest(in wire.Submissions) error {
	if in.Key == "" {
		return invalid("key must be set, so that a retry does not repeat the calls")
	}
	if len(in.Calls) == 0 || len(in.Calls) > wire.MaxSubmissions {
		return invalid("calls must have 1 to %d calls", wire.MaxSubmissions)
	}
	total := 0
	for i, call := range in.Calls {
		total += len(call.Body)
		switch {
		case !wire.ValidRequestID(call.ID):
			return invalid("the id of call %d is not a request ID", i)
		case !httpguts.ValidHeaderFieldValue(call.ContentType):
			return invalid("the content type of call %d is not valid in a header", i)
		case call.Size != 0:
			return invalid("call %d has a size, so the request's Content-Type must be %s", i, wire.PackedType)
		case !ValidInputName(call.Name):
			return invalid("the name of call %d must have up to %d bytes of UTF-8", i, frame.MaxFileName)
		case len(call.Body) > wire.MaxSubmittedBody || total > wire.MaxSubmittedBytes:
			return errdefs.New(errdefs.ErrTooLarge,
				fmt.Sprintf("a payload may have %d bytes, and all together %d; give a larger one a request of its own", wire.MaxSubmittedBody, wire.MaxSubmittedBytes))
		}
	}
	return nil
}

// ValidInputName reports whether a message and a variable can hold a name.
func ValidInputName(name string) bool {
	return len(name) <= frame.MaxFileName && utf8.ValidString(name) && !strings.ContainsRune(name, 0)
}

// maxAttributeBytes bounds the attributes that each of the calls stores.
const maxAttributeBytes = 32 << 10

// headerAttributes returns attributes as [rest.Attributes] would have read them from a single call. It refuses what no
// header can hold, because stored messages and web apps rely on that.
func headerAttributes(given map[string]string) (map[string]string, error) {
	all := make(map[string]string, len(given))
	size := 0
	for name, value := range given {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, invalid("attribute %.80q is not valid in a header", name)
		}
		size += len(name) + len(value)
		all[strings.ToLower(name)] = value
	}
	if len(all) < len(given) {
		return nil, invalid("the names of two attributes differ only in case")
	}
	if size > maxAttributeBytes {
		return nil, invalid("the attributes have %d bytes; the limit is %d", size, maxAttributeBytes)
	}
	return all, nil
}
