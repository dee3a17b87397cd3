package events

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/feature"
)

// Encode serializes a message for an Append. The node that accepts an event encodes it
// once, and the same bytes are replicated and stored. Invalid UTF-8 in strings is
// replaced.
func Encode(m *eventspb.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil { // invalid UTF-8 is the only possible cause
		data, _ = proto.Marshal(sanitized(m))
	}
	return data
}

// EncodeValue serializes m as the value of an item or the body of a message in txn. The broker cannot
// tell the type of such bytes, so EncodeValue notes in txn which features they use.
func EncodeValue(txn *eventspb.Txn, m proto.Message) ([]byte, error) {
	txn.Features = append(txn.Features, feature.Used(m)...)
	return proto.Marshal(m)
}

// sanitized returns a copy of m with invalid UTF-8 replaced.
func sanitized(m *eventspb.Message) *eventspb.Message {
	good := proto.CloneOf(m)
	for _, text := range []*string{&good.Id, &good.Key, &good.ContentType, &good.Blob, &good.Group} {
		*text = validUTF8(*text)
	}
	good.Attributes = make(map[string]string, len(m.GetAttributes()))
	for name, value := range m.GetAttributes() {
		good.Attributes[validUTF8(name)] = validUTF8(value)
	}
	return good
}

func validUTF8(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// ReservedPrefix marks the attributes that hold Covey's own settings for a message,
// such as its qualifier.
const ReservedPrefix = "covey-"

// ExternalAttributes returns the attributes for an event from an external caller. It
// records the caller, and renames the attributes that callers may not set: the internal ones, except for the trace.
func ExternalAttributes(caller string, attributes map[string]string) map[string]string {
	all := asserted.Escape(attributes, func(name string) bool { return Internal(name) && name != AttrTrace })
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

// FormatLease returns a lease as text for clients. It omits the queue, which their requests name.
func FormatLease(l *eventspb.Lease) string {
	text := fmt.Sprintf("%d.%d.%s", l.GetSeq(), l.GetAttempt(), base64.RawURLEncoding.EncodeToString([]byte(l.GetToken())))
	return strings.TrimSuffix(text, ".")
}

// ParseLease is the inverse of FormatLease. It returns nil for any other text.
func ParseLease(queue, text string) *eventspb.Lease {
	fields := append(strings.SplitN(text, ".", 3), "", "")
	seq, err1 := strconv.ParseUint(fields[0], 10, 64)
	attempt, err2 := strconv.ParseUint(fields[1], 10, 32)
	token, err3 := base64.RawURLEncoding.DecodeString(fields[2])
	if cmp.Or(err1, err2, err3) != nil || !utf8.Valid(token) {
		return nil
	}
	return &eventspb.Lease{Queue: queue, Seq: seq, Attempt: uint32(attempt), Token: string(token)}
}
