package events

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/eventspb"
)

// ReservedPrefix marks the attributes that hold Covey's own settings for a message,
// such as its callback URL.
const ReservedPrefix = "covey-"

// ExternalAttributes returns the attributes for an event from an external caller. It
// records the caller and drops the attributes that callers may not set: the invocation
// depth and the reserved ones.
func ExternalAttributes(caller string, attributes map[string]string) map[string]string {
	all := map[string]string{}
	for name, value := range attributes {
		if name != AttrDepth && !strings.HasPrefix(name, ReservedPrefix) {
			all[name] = value
		}
	}
	all[AttrCaller] = caller
	return all
}

type causeKey struct{}

// WithCause returns a context whose writes record what caused them: AttrTrace,
// AttrCaller and AttrDepth, which stops loops of functions that trigger each other. The
// cause applies to item change records and to messages that do not set these attributes
// themselves. The attributes are merged over any cause already in ctx.
func WithCause(ctx context.Context, attributes map[string]string) context.Context {
	if before, ok := ctx.Value(causeKey{}).(map[string]string); ok {
		all := maps.Clone(before)
		maps.Copy(all, attributes)
		attributes = all
	}
	return context.WithValue(ctx, causeKey{}, attributes)
}

// AddCause adds the cause in ctx to a transaction. Implementations of Log and Store
// call it.
func AddCause(ctx context.Context, txn *eventspb.Txn) {
	cause, _ := ctx.Value(causeKey{}).(map[string]string)
	if len(cause) == 0 {
		return
	}
	if len(txn.GetPuts())+len(txn.GetDeletes()) > 0 {
		txn.Cause = cause
	}
	before := Encode(&eventspb.Message{Attributes: cause})
	for _, a := range txn.GetAppends() {
		// Concatenated protobuf messages decode as one, and the later attributes win.
		a.Message = slices.Concat(before, a.GetMessage())
	}
}
