package sqs

import (
	"crypto/md5" //nolint:gosec // a checksum required by the protocol, not a security measure
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events"
)

// attribute is an SQS message attribute.
type attribute struct {
	DataType    string `json:"DataType" xml:"DataType"`
	StringValue string `json:"StringValue,omitempty" xml:"StringValue,omitempty"`
	// BinaryValue is in base64.
	BinaryValue string `json:"BinaryValue,omitempty" xml:"BinaryValue,omitempty"`
}

// typePrefix marks an event attribute that records the SQS data type of another
// attribute. It is omitted for String.
const typePrefix = "sqs-type."

// toEvent converts message attributes to event attributes.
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

// fromEvent is the inverse of toEvent. It omits attributes set by the platform.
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

// selectAttributes returns the attributes that match wanted. A pattern is a name,
// "All", ".*", or a prefix followed by ".*".
func selectAttributes[V any](all map[string]V, wanted []string) map[string]V {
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

// sumOf returns the MD5 of text in hex.
func sumOf(text string) string {
	sum := md5.Sum([]byte(text)) //nolint:gosec // see above
	return hex.EncodeToString(sum[:])
}

// sumOfAttributes returns the attributes' MD5 as SQS specifies it, or "" if there are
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
		raw, _ := base64.StdEncoding.DecodeString(a.BinaryValue) // validated on send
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
