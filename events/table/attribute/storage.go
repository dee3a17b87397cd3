package attribute

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/table/attribute/attributepb"
)

// kind is the low bits of a stored value's head. attributepb/attribute.proto describes the format.
type kind uint64

// Stored items contain these numbers, so they can never change.
const (
	kindString    kind = 0
	kindBinary    kind = 1
	kindNumber    kind = 2
	kindNegative  kind = 3
	kindBool      kind = 4
	kindNull      kind = 5
	kindList      kind = 6
	kindMap       kind = 7
	kindStringSet kind = 8
	kindNumberSet kind = 9
	kindBinarySet kind = 10

	kindBits = 4
	kindMask = 1<<kindBits - 1
)

// maxPreallocated limits the room reserved for a collection, whose stored length may be corrupt.
const maxPreallocated = 256

// Marshal returns the stored form of an item. Equal items have equal bytes.
// It stores a nil item as an empty one.
func Marshal(item Item) []byte {
	var w storageWriter
	w.value(Map(item))
	// Integers and bytes always encode.
	stored, _ := proto.MarshalOptions{Deterministic: true}.Marshal(&attributepb.Item{Heads: w.heads, Data: w.data})
	return stored
}

// Unmarshal reads the result of [Marshal], and does not keep stored. The item's strings share one
// allocation. An error means corrupt data, not a bad request, so it is never an [*Error].
func Unmarshal(stored []byte) (Item, error) {
	var message attributepb.Item
	if err := proto.Unmarshal(stored, &message); err != nil {
		return nil, fmt.Errorf("decode stored item: %w", err)
	}
	r := storageReader{heads: message.GetHeads(), data: string(message.GetData())}
	item, err := r.item()
	if err != nil {
		return nil, fmt.Errorf("decode stored item: %w", err)
	}
	return item, nil
}

type storageWriter struct {
	heads []uint64
	data  []byte
}

func (w *storageWriter) value(v Value) {
	switch v := v.(type) {
	case String:
		w.bytes(kindString, string(v))
	case Binary:
		w.bytes(kindBinary, string(v))
	case Number:
		w.number(v)
	case Bool:
		if v {
			w.head(kindBool, 1)
		} else {
			w.head(kindBool, 0)
		}
	case Null:
		w.head(kindNull, 0)
	case List:
		storeElements(w, kindList, v)
	case Map:
		w.members(v)
	case StringSet:
		storeElements(w, kindStringSet, sorted(v, cmp.Compare))
	case NumberSet:
		storeElements(w, kindNumberSet, sorted(v, Number.Cmp))
	case BinarySet:
		storeElements(w, kindBinarySet, sorted(v, cmp.Compare))
	}
}

func (w *storageWriter) head(k kind, length int) {
	w.heads = append(w.heads, uint64(length)<<kindBits|uint64(k))
}

func (w *storageWriter) bytes(k kind, content string) {
	w.head(k, len(content))
	w.data = append(w.data, content...)
}

func (w *storageWriter) number(n Number) {
	if n.digits == "" {
		w.head(kindNumber, 0)
		return
	}
	k := kindNumber
	if n.negative {
		k = kindNegative
	}
	w.head(k, 1+(len(n.digits)+1)/2)
	w.data = append(w.data, byte(n.exponent-minExponent))
	for i := 0; i < len(n.digits); i += 2 {
		pair := (n.digits[i] - '0') << 4
		if i+1 < len(n.digits) {
			pair |= n.digits[i+1] - '0'
		}
		w.data = append(w.data, pair)
	}
}

func (w *storageWriter) members(m Map) {
	w.head(kindMap, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		w.heads = append(w.heads, uint64(len(name)))
		w.data = append(w.data, name...)
		w.value(m[name])
	}
}

func storeElements[E Value](w *storageWriter, k kind, elements []E) {
	w.head(k, len(elements))
	for _, element := range elements {
		w.value(element)
	}
}

// storageReader holds what remains to be read.
type storageReader struct {
	heads []uint64
	data  string
}

func (r *storageReader) item() (Item, error) {
	root, err := r.value(0)
	if err != nil {
		return nil, err
	}
	members, ok := root.(Map)
	if !ok {
		return nil, errors.New("the root is not a map")
	}
	if len(r.heads) > 0 || r.data != "" {
		return nil, errors.New("data follows the last value")
	}
	return Item(members), nil
}

func (r *storageReader) value(depth int) (Value, error) {
	if depth > MaxDepth {
		return nil, fmt.Errorf("values nest deeper than %d levels", MaxDepth)
	}
	head, err := r.head()
	if err != nil {
		return nil, err
	}
	k := kind(head & kindMask)
	length := head >> kindBits
	switch k {
	case kindList:
		return r.list(length, depth)
	case kindMap:
		return r.members(length, depth)
	case kindStringSet:
		return loadSet[StringSet](r, length, cmp.Compare)
	case kindNumberSet:
		return loadSet[NumberSet](r, length, Number.Cmp)
	case kindBinarySet:
		return loadSet[BinarySet](r, length, cmp.Compare)
	}
	return r.scalar(k, length)
}

func (r *storageReader) scalar(k kind, length uint64) (Value, error) {
	switch k {
	case kindString:
		text, err := r.text(length)
		return String(text), err
	case kindBinary:
		content, err := r.bytes(length)
		return Binary(content), err
	case kindNumber, kindNegative:
		return r.number(length, k == kindNegative)
	case kindBool:
		return Bool(length != 0), nil
	case kindNull:
		return Null{}, nil
	}
	return nil, fmt.Errorf("unexpected kind %d", k)
}

func (r *storageReader) head() (uint64, error) {
	if len(r.heads) == 0 {
		return 0, errors.New("a value is missing")
	}
	head := r.heads[0]
	r.heads = r.heads[1:]
	return head, nil
}

func (r *storageReader) bytes(length uint64) (string, error) {
	if length > uint64(len(r.data)) {
		return "", errors.New("the data ends early")
	}
	content := r.data[:length]
	r.data = r.data[length:]
	return content, nil
}

func (r *storageReader) text(length uint64) (string, error) {
	text, err := r.bytes(length)
	if err != nil {
		return "", err
	}
	if !utf8.ValidString(text) {
		return "", errors.New("text is not UTF-8")
	}
	return text, nil
}

func (r *storageReader) number(length uint64, negative bool) (Value, error) {
	content, err := r.bytes(length)
	if err != nil {
		return nil, err
	}
	if content == "" {
		return Number{}, nil
	}
	// Two decimal digits in a byte read the same in hexadecimal.
	digits := strings.TrimRight(hex.EncodeToString([]byte(content[1:])), "0")
	if !isDigits(digits) || digits[0] == '0' || len(digits) > maxDigits {
		return nil, errors.New("a number has invalid digits")
	}
	return Number{digits: digits, exponent: int16(content[0]) + minExponent, negative: negative}, nil
}

func (r *storageReader) list(length uint64, depth int) (Value, error) {
	list := make(List, 0, min(length, maxPreallocated))
	for range length {
		element, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		list = append(list, element)
	}
	return list, nil
}

func (r *storageReader) members(length uint64, depth int) (Value, error) {
	members := make(Map, min(length, maxPreallocated))
	for range length {
		nameLength, err := r.head()
		if err != nil {
			return nil, err
		}
		name, err := r.text(nameLength)
		if err != nil {
			return nil, err
		}
		members[name], err = r.value(depth + 1)
		if err != nil {
			return nil, err
		}
	}
	if uint64(len(members)) != length {
		return nil, errors.New("a map repeats a name")
	}
	return members, nil
}

func loadSet[S ~[]E, E Value](r *storageReader, length uint64, compare func(E, E) int) (S, error) {
	if length == 0 {
		return nil, errors.New("a set is empty")
	}
	set := make(S, 0, min(length, maxPreallocated))
	for i := range length {
		head, err := r.head()
		if err != nil {
			return nil, err
		}
		v, err := r.scalar(kind(head&kindMask), head>>kindBits)
		if err != nil {
			return nil, err
		}
		element, ok := v.(E)
		if !ok {
			return nil, errors.New("a set has an element of another type")
		}
		if i > 0 && compare(set[i-1], element) >= 0 {
			return nil, errors.New("a set is out of order")
		}
		set = append(set, element)
	}
	return set, nil
}
