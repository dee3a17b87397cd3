package attribute

import (
	"encoding/json"
	"maps"
)

// DynamoDB's limits on an item.
const (
	// MaxItemBytes limits [Item.Size].
	MaxItemBytes = 400 << 10
	// MaxDepth limits nesting. The value of a top-level attribute is at depth 1.
	MaxDepth = 32
	// MaxNameBytes limits the name of a top-level attribute.
	MaxNameBytes = 64<<10 - 1
)

// Item holds attributes by name. A nil Item means that there is no item.
type Item map[string]Value

// Size returns the bytes that DynamoDB counts towards [MaxItemBytes]. It visits every value.
func (item Item) Size() int {
	size := 0
	for name, v := range item {
		size += len(name) + v.Size()
	}
	return size
}

// Equal reports whether both items have equal attributes. No item differs from an empty item.
func (item Item) Equal(other Item) bool {
	if (item == nil) != (other == nil) {
		return false
	}
	return maps.EqualFunc(item, other, Equal)
}

// CheckLimits returns an [*Error] if DynamoDB would refuse to store the item because of its size,
// its depth or the length of an attribute's name.
func (item Item) CheckLimits() error {
	if !fitsDepth(Map(item), 0) {
		return Errorf(tooDeep)
	}
	if item.Size() > MaxItemBytes {
		return Errorf("Item size has exceeded the maximum allowed size")
	}
	if _, ok := item[""]; ok {
		return Errorf(invalidParameter + "Empty attribute name")
	}
	for name := range item {
		if len(name) > MaxNameBytes {
			return Errorf(invalidParameter+"Attribute name is too large, must be less than %d bytes", MaxNameBytes+1)
		}
	}
	return nil
}

// Plain returns the item as ordinary JSON values, for people to read. Numbers become
// [json.Number], binaries []byte, and sets []any. It returns nil for no item.
func (item Item) Plain() map[string]any {
	if item == nil {
		return nil
	}
	return plainMembers(Map(item))
}

// fitsDepth reports whether v, which is at the given depth, stays within MaxDepth.
func fitsDepth(v Value, depth int) bool {
	if depth > MaxDepth {
		return false
	}
	switch v := v.(type) {
	case List:
		for _, element := range v {
			if !fitsDepth(element, depth+1) {
				return false
			}
		}
	case Map:
		for _, member := range v {
			if !fitsDepth(member, depth+1) {
				return false
			}
		}
	}
	return true
}

func plain(v Value) any {
	switch v := v.(type) {
	case String:
		return string(v)
	case Number:
		return json.Number(v.String())
	case Binary:
		return []byte(v)
	case Bool:
		return bool(v)
	case List:
		return plainElements(v)
	case Map:
		return plainMembers(v)
	case StringSet:
		return plainElements(v)
	case NumberSet:
		return plainElements(v)
	case BinarySet:
		return plainElements(v)
	}
	return nil
}

func plainElements[E Value](values []E) []any {
	elements := make([]any, len(values))
	for i, v := range values {
		elements[i] = plain(v)
	}
	return elements
}

func plainMembers(m Map) map[string]any {
	members := make(map[string]any, len(m))
	for name, v := range m {
		members[name] = plain(v)
	}
	return members
}
