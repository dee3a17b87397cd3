// Package attribute is DynamoDB's data model: items, their typed values and exact numbers.
//
// It has three encodings: DynamoDB's JSON for requests, protobuf for storage, and sort keys whose
// byte order is the order of their values. It knows nothing about tables or key schemas.
//
// Values and items are immutable once built, so goroutines and other items may share them.
package attribute

import (
	"cmp"
	"maps"
	"slices"
)

// Type is DynamoDB's name for the type of a value.
type Type string

// The types of values.
const (
	TypeString    Type = "S"
	TypeNumber    Type = "N"
	TypeBinary    Type = "B"
	TypeBool      Type = "BOOL"
	TypeNull      Type = "NULL"
	TypeList      Type = "L"
	TypeMap       Type = "M"
	TypeStringSet Type = "SS"
	TypeNumberSet Type = "NS"
	TypeBinarySet Type = "BS"
)

// DynamoDB adds these bytes to the size of a list or a map, and of each element in it.
const (
	documentOverhead = 3
	elementOverhead  = 1
)

// Value is one of this package's ten types. A nil Value stands for an absent attribute, and never
// appears inside an item. Compare values with [Equal], because == panics on collections.
type Value interface {
	// Type returns the name that DynamoDB's JSON uses for the value.
	Type() Type
	// Size returns the bytes that DynamoDB counts for the value, without the attribute's name.
	Size() int

	sealed()
}

// String is text, which must be valid UTF-8.
type String string

// Binary holds raw bytes, not base64.
type Binary string

// Bool is true or false.
type Bool bool

// Null is the value of an attribute that exists and holds nothing.
type Null struct{}

// List is an ordered sequence of values of any types.
type List []Value

// Map holds values of any types by name.
type Map map[string]Value

// StringSet has at least one element and no duplicates. Its order has no meaning.
type StringSet []String

// NumberSet has at least one element and no duplicates. Its order has no meaning.
type NumberSet []Number

// BinarySet has at least one element and no duplicates. Its order has no meaning.
type BinarySet []Binary

// Valid reports whether t is one of the ten types.
func (t Type) Valid() bool {
	switch t {
	case TypeString, TypeNumber, TypeBinary, TypeBool, TypeNull,
		TypeList, TypeMap, TypeStringSet, TypeNumberSet, TypeBinarySet:
		return true
	}
	return false
}

// Type implements [Value].
func (String) Type() Type { return TypeString }

// Type implements [Value].
func (Number) Type() Type { return TypeNumber }

// Type implements [Value].
func (Binary) Type() Type { return TypeBinary }

// Type implements [Value].
func (Bool) Type() Type { return TypeBool }

// Type implements [Value].
func (Null) Type() Type { return TypeNull }

// Type implements [Value].
func (List) Type() Type { return TypeList }

// Type implements [Value].
func (Map) Type() Type { return TypeMap }

// Type implements [Value].
func (StringSet) Type() Type { return TypeStringSet }

// Type implements [Value].
func (NumberSet) Type() Type { return TypeNumberSet }

// Type implements [Value].
func (BinarySet) Type() Type { return TypeBinarySet }

// Size counts bytes, not characters.
func (s String) Size() int { return len(s) }

// Size counts the raw bytes.
func (b Binary) Size() int { return len(b) }

// Size is always one byte.
func (Bool) Size() int { return 1 }

// Size is always one byte.
func (Null) Size() int { return 1 }

// Size visits every nested value.
func (l List) Size() int { return documentOverhead + len(l)*elementOverhead + totalSize(l) }

// Size visits every nested value, and includes the names of the members.
func (m Map) Size() int { return documentOverhead + len(m)*elementOverhead + Item(m).Size() }

// Size is the sum of the sizes of the elements.
func (s StringSet) Size() int { return totalSize(s) }

// Size is the sum of the sizes of the elements.
func (s NumberSet) Size() int { return totalSize(s) }

// Size is the sum of the sizes of the elements.
func (s BinarySet) Size() int { return totalSize(s) }

func (String) sealed()    {}
func (Number) sealed()    {}
func (Binary) sealed()    {}
func (Bool) sealed()      {}
func (Null) sealed()      {}
func (List) sealed()      {}
func (Map) sealed()       {}
func (StringSet) sealed() {}
func (NumberSet) sealed() {}
func (BinarySet) sealed() {}

// Equal reports whether a and b have the same type and content. It ignores the order of sets.
// A nil value equals only another nil value.
func Equal(a, b Value) bool {
	switch a := a.(type) {
	case List:
		b, ok := b.(List)
		return ok && slices.EqualFunc(a, b, Equal)
	case Map:
		b, ok := b.(Map)
		return ok && maps.EqualFunc(a, b, Equal)
	case StringSet:
		b, ok := b.(StringSet)
		return ok && equalSets(a, b, cmp.Compare)
	case NumberSet:
		b, ok := b.(NumberSet)
		return ok && equalSets(a, b, Number.Cmp)
	case BinarySet:
		b, ok := b.(BinarySet)
		return ok && equalSets(a, b, cmp.Compare)
	}
	return a == b
}

// Compare returns -1, 0 or +1 as a is less than, equal to or greater than b. Only two strings,
// two numbers or two binaries have an order; for any other pair, ok is false.
// Strings compare by their UTF-8 bytes.
func Compare(a, b Value) (order int, ok bool) {
	switch a := a.(type) {
	case String:
		if b, ok := b.(String); ok {
			return cmp.Compare(a, b), true
		}
	case Number:
		if b, ok := b.(Number); ok {
			return a.Cmp(b), true
		}
	case Binary:
		if b, ok := b.(Binary); ok {
			return cmp.Compare(a, b), true
		}
	}
	return 0, false
}

func totalSize[E Value](values []E) int {
	size := 0
	for _, v := range values {
		size += v.Size()
	}
	return size
}

func equalSets[E comparable](a, b []E, compare func(E, E) int) bool {
	return len(a) == len(b) && slices.Equal(sorted(a, compare), sorted(b, compare))
}

// sorted returns the elements in ascending order, and leaves set as it is.
// Both decoders return sorted sets, so it rarely has to copy.
func sorted[E any](set []E, compare func(E, E) int) []E {
	if slices.IsSortedFunc(set, compare) {
		return set
	}
	return slices.SortedFunc(slices.Values(set), compare)
}
