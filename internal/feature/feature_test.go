package feature

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/structpb"
)

// nested returns a message that has leaf below a map, a field and a list.
func nested(leaf *structpb.Value) *structpb.Struct {
	list := &structpb.ListValue{Values: []*structpb.Value{structpb.NewBoolValue(true), leaf, leaf, structpb.NewBoolValue(true)}}
	return &structpb.Struct{Fields: map[string]*structpb.Value{"a": structpb.NewListValue(list), "b": structpb.NewBoolValue(true)}}
}

func TestUsedFindsFieldsAndEnumValuesAtAnyDepth(t *testing.T) {
	t.Parallel()
	features := []string{"google.protobuf.NULL_VALUE", "google.protobuf.Value.string_value"}
	for leaf, want := range map[*structpb.Value][]string{
		structpb.NewNullValue():     features[:1],
		structpb.NewStringValue(""): features[1:],
		structpb.NewNumberValue(1):  nil,
	} {
		if got := (&finder{features: features}).inspect(nested(leaf)).used; !slices.Equal(got, want) {
			t.Errorf("%v uses %q, want %q", leaf, got, want)
		}
	}
}

func TestCheckFindsWhatIsUnknownAtAnyDepth(t *testing.T) {
	t.Parallel()
	field := structpb.NewNumberValue(1)
	field.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
	value := &structpb.Value{Kind: &structpb.Value_NullValue{NullValue: 7}}
	for leaf, want := range map[*structpb.Value]string{
		field:                   "unknown field in google.protobuf.Value",
		value:                   "unknown value 7 in google.protobuf.Value.null_value",
		structpb.NewNullValue(): "<nil>",
	} {
		if got := fmt.Sprint(Check(nested(leaf))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestScanAgreesWithTheDecoder(t *testing.T) {
	t.Parallel()
	tag := protowire.AppendTag
	for want, data := range map[string][]byte{
		"<nil>": protowire.AppendBytes(tag(nil, 1, protowire.BytesType), []byte{1, 2}), // a packed list
		"unknown field in google.protobuf.SourceCodeInfo.Location": protowire.AppendVarint(tag(nil, 3, protowire.VarintType), 1), // a number for a string
		"malformed google.protobuf.SourceCodeInfo.Location":        append(tag(nil, 3, protowire.BytesType), 5, 'a'),
	} {
		m := new(descriptorpb.SourceCodeInfo_Location)
		_, err := Scan(m, data)
		if fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
		if decoded := proto.Unmarshal(data, m) == nil && len(m.ProtoReflect().GetUnknown()) == 0; decoded != (err == nil) {
			t.Errorf("%s: the decoder disagrees", want)
		}
	}
	packed := protowire.AppendBytes(tag(nil, 19, protowire.BytesType), []byte{1, 77})
	if _, err := Scan((*descriptorpb.FieldOptions)(nil), packed); fmt.Sprint(err) != "unknown value 77 in google.protobuf.FieldOptions.targets" {
		t.Errorf("a packed list of enum values: %v", err)
	}
}

func TestTheBaselineNeverChanges(t *testing.T) {
	t.Parallel()
	if sum := fmt.Sprintf("%.8x", sha256.Sum256([]byte(baseline))); sum != "9554fea68b16aa43" {
		t.Errorf("baseline.txt has the checksum %s; restore it, or old nodes will get entries that they cannot apply", sum)
	}
	if !slices.IsSorted(strings.Fields(baseline)) {
		t.Error("baseline.txt is not sorted")
	}
}
