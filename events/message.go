package events

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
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

// sanitized returns a copy of m with invalid UTF-8 replaced.
func sanitized(m *eventspb.Message) *eventspb.Message {
	good := proto.CloneOf(m)
	for _, text := range []*string{&good.Id, &good.Key, &good.ContentType, &good.Blob} {
		*text = validUTF8(*text)
	}
	good.Attributes = make(map[string]string, len(m.GetAttributes()))
	for name, value := range m.GetAttributes() {
		good.Attributes[validUTF8(name)] = validUTF8(value)
	}
	return good
}

func validUTF8(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
