package plugins

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// payloadField is the payload's number in every message of function.proto.
	payloadField = 1
	// maxMetadata bounds all other fields together. They must fit in the head of a frame
	// to travel between nodes.
	maxMetadata = 60 << 10
)

// boundedCodec enforces maxMetadata before it decodes a message. A limit on the whole
// message is not enough, because tiny attributes take ten times their size once decoded.
type boundedCodec struct{ encoding.CodecV2 }

func newBoundedCodec() boundedCodec { return boundedCodec{encoding.GetCodecV2(proto.Name)} }

// Unmarshal decodes a message from a plugin.
func (c boundedCodec) Unmarshal(data mem.BufferSlice, v any) error {
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	metadata := 0
	for rest := buf.ReadOnlyData(); len(rest) > 0; {
		number, _, n := protowire.ConsumeField(rest)
		if n < 0 {
			return protowire.ParseError(n)
		}
		if number != payloadField {
			metadata += n
		}
		if metadata > maxMetadata {
			return fmt.Errorf("the fields other than the payload exceed %d bytes", maxMetadata)
		}
		rest = rest[n:]
	}
	return c.CodecV2.Unmarshal(mem.BufferSlice{buf}, v)
}

// attributeMap converts attributes for a plugin. It joins repeated ones as HTTP does.
func attributeMap(list Attributes) map[string]string {
	m := make(map[string]string, len(list))
	for _, a := range list {
		name := validText(a.Name)
		value := validText(a.Value)
		if earlier, ok := m[name]; ok {
			value = earlier + ", " + value
		}
		m[name] = value
	}
	return m
}

// attributeList converts a plugin's attributes, sorted by name.
func attributeList(m map[string]string) (list Attributes) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, frame.Attribute{Name: name, Value: m[name]})
	}
	return list
}

// validText replaces the bytes that a protobuf string cannot hold.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
