package sqs

import (
	"crypto/md5" //nolint:gosec // SQS's clients check what they sent by it; it protects nothing here
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events"
)

// attribute is an attribute of a message as SQS's clients have it.
type attribute struct {
	DataType    string `json:"DataType" xml:"DataType"`
	StringValue string `json:"StringValue,omitempty" xml:"StringValue,omitempty"`
	// BinaryValue is in base64.
	BinaryValue string `json:"BinaryValue,omitempty" xml:"BinaryValue,omitempty"`
}

// typePrefix begins the attributes of events that keep the type of another one, where it
// is not String.
const typePrefix = "sqs-type."

// toEvent turns a message's attributes into those of an event.
func toEvent(all map[string]attribute) map[string]string {
	out := map[string]string{}
	for name, a := range all {
		out[name] = a.StringValue
		if strings.HasPrefix(a.DataType, "Binary") {
			out[name] = a.BinaryValue
		}
		if a.DataType != "String" {
			out[typePrefix+name] = a.DataType
		}
	}
	return out
}

// fromEvent is the inverse of toEvent. Attributes that the platform sets are not the
// sender's.
func fromEvent(all map[string]string) map[string]attribute {
	out := map[string]attribute{}
	for name, value := range all {
		if strings.HasPrefix(name, typePrefix) || slices.Contains([]string{events.AttrCaller, events.AttrDepth, events.AttrTrace}, name) {
			continue
		}
		a := attribute{DataType: "String", StringValue: value}
		if kind := all[typePrefix+name]; kind != "" {
			a.DataType = kind
		}
		if strings.HasPrefix(a.DataType, "Binary") {
			a.StringValue, a.BinaryValue = "", value
		}
		out[name] = a
	}
	return out
}

// only keeps the attributes that a receiver asked for: names, "All" or ".*", or the
// beginning of names with ".*" behind it.
func only[V any](all map[string]V, wanted []string) map[string]V {
	out := map[string]V{}
	for name, value := range all {
		for _, want := range wanted {
			prefix, open := strings.CutSuffix(want, "*")
			if want == "All" || want == name || open && strings.HasPrefix(name, strings.TrimSuffix(prefix, ".")) {
				out[name] = value
			}
		}
	}
	return out
}

// sumOf is the MD5 of a text.
func sumOf(text string) string {
	sum := md5.Sum([]byte(text)) //nolint:gosec // see above
	return hex.EncodeToString(sum[:])
}

// sumOfAttributes is the MD5 of attributes in the form that SQS prescribes; empty for
// none.
func sumOfAttributes(all map[string]attribute) string {
	if len(all) == 0 {
		return ""
	}
	var b []byte
	text := func(s string) {
		b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
		b = append(b, s...)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		a := all[name]
		text(name)
		text(a.DataType)
		if !strings.HasPrefix(a.DataType, "Binary") {
			b = append(b, 1)
			text(a.StringValue)
			continue
		}
		raw, _ := base64.StdEncoding.DecodeString(a.BinaryValue) // checked when it came
		b = append(b, 2)
		text(string(raw))
	}
	return sumOf(string(b))
}

// checkAttributes refuses attributes without a type or a value.
func checkAttributes(all map[string]attribute) error {
	for name, a := range all {
		kind, _, _ := strings.Cut(a.DataType, ".")
		_, err := base64.StdEncoding.DecodeString(a.BinaryValue)
		switch {
		case name == "" || err != nil, kind != "String" && kind != "Number" && kind != "Binary":
			return invalid("The message attribute '" + name + "' must have a name, a type of String, Number or Binary, and a value.")
		case (kind == "Binary") == (a.BinaryValue == ""), (kind == "Binary") == (a.StringValue != ""):
			return invalid("The message attribute '" + name + "' must contain a non-empty value of its type.")
		}
	}
	return nil
}
