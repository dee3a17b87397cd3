package expression

import "github.com/covey-dev/covey/events/table/attribute"

// setIndex holds the elements of a request's set. With it, DELETE takes time in proportion to the
// stored set, however large the request's is.
type setIndex map[attribute.Value]bool

// newSetIndex returns nil if v is not a set.
func newSetIndex(v attribute.Value) setIndex {
	switch v := v.(type) {
	case attribute.StringSet:
		return indexElements(v)
	case attribute.NumberSet:
		return indexElements(v)
	case attribute.BinarySet:
		return indexElements(v)
	}
	return nil
}

func indexElements[E attribute.Value](set []E) setIndex {
	index := make(setIndex, len(set))
	for _, element := range set {
		index[element] = true
	}
	return index
}

// editSet returns a new set with the elements of stored that are not in dropped, and then those of
// added. The last is nil or has the type of stored. It returns nil in place of an empty set.
func editSet(stored attribute.Value, dropped setIndex, added attribute.Value) attribute.Value {
	switch stored := stored.(type) {
	case attribute.StringSet:
		return editElements(stored, dropped, added)
	case attribute.NumberSet:
		return editElements(stored, dropped, added)
	case attribute.BinarySet:
		return editElements(stored, dropped, added)
	}
	return nil
}

// setOf is a set type whose elements are of type E.
type setOf[E any] interface {
	~[]E
	attribute.Value
}

func editElements[S setOf[E], E attribute.Value](stored S, dropped setIndex, added attribute.Value) attribute.Value {
	var set S
	for _, element := range stored {
		if !dropped[element] {
			set = append(set, element)
		}
	}
	if added, ok := added.(S); ok {
		set = append(set, added...)
	}
	if len(set) == 0 {
		return nil
	}
	return set
}
