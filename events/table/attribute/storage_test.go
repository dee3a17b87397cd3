package attribute

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events/table/attribute/attributepb"
)

func TestStoredFormNeverChanges(t *testing.T) {
	t.Parallel()
	const heads = "\xa7\x01\x01\x21\x02\x2a\x01\x11\x01\x04\x01\x26\x00\x06\x01\x27\x01\x07\x01\x14" +
		"\x01\x23\x02\x29\x02\x22\x01\x20\x02\x28\x10\x10\x01\x05"
	const data = "b\x00\xffbs\x01flmetn\x82\x15ns\x84\x12séssabz"
	want := fmt.Appendf(nil, "\x0a%c%s\x12%c%s", len(heads), heads, len(data), data)
	if got := Marshal(decode(t, everyType)); !bytes.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestStorageRoundTrips(t *testing.T) {
	t.Parallel()
	checkStorageRoundTrip(t, Item{"a": nested(MaxDepth)})
	rapid.Check(t, func(t *rapid.T) { checkStorageRoundTrip(t, anyItem(t)) })
}

// checkStorageRoundTrip also checks determinism, because decoding reorders sets and maps.
func checkStorageRoundTrip(t rapid.TB, item Item) {
	stored := Marshal(item)
	got, err := Unmarshal(stored)
	if err != nil || !got.Equal(item) {
		t.Fatalf("%#v reads back as %#v, %v", item, got, err)
	}
	if again := Marshal(got); !bytes.Equal(again, stored) {
		t.Fatalf("equal items are stored as %q and %q", stored, again)
	}
}

func TestFullItemsOfSmallValuesFitInATransaction(t *testing.T) {
	t.Parallel()
	const transactionBytes = 448 << 10
	record := Map{"id": NumberFromInt(1234), "title": String("a short title"), "done": Bool(true)}
	for _, v := range []Value{Bool(true), String("word"), NumberFromInt(7), number(t, "-0.12345678901234567"), record} {
		item := Item{"a": slices.Repeat(List{v}, MaxItemBytes/(v.Size()+elementOverhead))}
		if got := len(Marshal(item)); got > transactionBytes {
			t.Errorf("a full list of %v takes %d bytes", v, got)
		}
	}
}

func TestUnmarshalRefusesCorruptItems(t *testing.T) {
	t.Parallel()
	head := func(k kind, length uint64) uint64 { return length<<kindBits | uint64(k) }
	attribute := func(data string, heads ...uint64) []byte {
		stored, err := proto.Marshal(&attributepb.Item{Heads: append([]uint64{head(kindMap, 1), 0}, heads...), Data: []byte(data)})
		if err != nil {
			t.Fatal(err)
		}
		return stored
	}
	for name, stored := range map[string][]byte{
		"nothing":           nil,
		"not protobuf":      []byte("\xff"),
		"root is a list":    {0x0a, 1, byte(kindList)},
		"unknown kind":      attribute("", kindMask),
		"short data":        attribute("a", head(kindString, 2)),
		"extra data":        attribute("ab", head(kindString, 1)),
		"not UTF-8":         attribute("\xff", head(kindString, 1)),
		"huge list":         attribute("", head(kindList, 1<<59)),
		"repeated name":     attribute("", head(kindMap, 2), 0, head(kindNull, 0), 0, head(kindNull, 0)),
		"hexadecimal digit": attribute("\x82\x1a", head(kindNumber, 2)),
		"leading zero":      attribute("\x82\x01", head(kindNumber, 2)),
		"no digits":         attribute("\x82", head(kindNumber, 1)),
		"empty set":         attribute("", head(kindStringSet, 0)),
		"mixed set":         attribute("", head(kindStringSet, 1), head(kindNull, 0)),
		"repeated element":  attribute("aa", head(kindStringSet, 2), head(kindString, 1), head(kindString, 1)),
		"too deep":          Marshal(Item{"a": nested(MaxDepth + 1)}),
	} {
		if item, err := Unmarshal(stored); err == nil {
			t.Errorf("%s: got %#v", name, item)
		}
	}
}

func FuzzUnmarshal(f *testing.F) {
	f.Add(Marshal(decode(f, everyType)))
	f.Fuzz(func(t *testing.T, stored []byte) {
		if item, err := Unmarshal(stored); err == nil {
			checkStorageRoundTrip(t, item)
		}
	})
}
