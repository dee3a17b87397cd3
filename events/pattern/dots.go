package pattern

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// maxDots limits the dots in a pattern's names. Each takes as much memory as a nested object.
const maxDots = 256

// countDots counts the dots in all names of a pattern.
func countDots(tree any) (n int) {
	switch tree := tree.(type) {
	case []member:
		for _, m := range tree {
			n += strings.Count(m.name, ".") + countDots(m.value)
		}
	case []any:
		for _, item := range tree {
			n += countDots(item)
		}
	}
	return n
}

// nest rewrites the members "a.b" and "a.c" of a pattern as one object "a".
func nest(members []member) []member {
	var nested []member
	objects := map[string]int{} // indexes into nested
	for _, m := range members {
		if first, rest, dotted := strings.Cut(m.name, "."); dotted {
			m = member{first, []member{{rest, m.value}}}
		}
		if inner, _ := m.value.([]member); len(inner) > 0 {
			if i, seen := objects[m.name]; seen {
				nested[i].value = append(nested[i].value.([]member), inner...)
				continue
			}
			objects[m.name] = len(nested)
		}
		nested = append(nested, m)
	}
	return nested
}

// starts reports whether a name in an event, such as "a.b", leads into the field's object.
func (f *field) starts(name []byte) bool {
	n := len(f.name)
	if f.sub == nil || len(name) <= n {
		return false
	}
	return name[n] == '.' && string(name[:n]) == f.name
}

// matchDotted matches the field's object against the members of parent that it starts, together
// with the member of its own name. It copies them into one object, since few events have such names.
func (f *field) matchDotted(w *work, parent []byte, depth int) bool {
	if !w.spend(len(parent) / 4) {
		return false
	}
	var own []byte
	joined := []byte{'{'}
	for i := skipSpace(parent, 1); i < len(parent) && parent[i] == '"'; {
		name, nameEnd := text(parent, i)
		start := skipSpace(parent, min(skipSpace(parent, nameEnd)+1, len(parent))) // after the colon
		end := skip(parent, start)
		if string(name) == f.name {
			own = parent[start:end]
		} else if f.starts(name) {
			rest, _ := json.Marshal(string(name[len(f.name)+1:])) // a string always encodes
			joined = append(joined, rest...)
			joined = append(joined, ':')
			joined = append(joined, parent[start:end]...)
			joined = append(joined, ',') // the scanner accepts a final comma
		}
		i = next(parent, end)
	}
	if !w.spend(2 * (len(joined) + len(own))) { // this bounds the memory of the copies too
		return false
	}
	switch {
	case bytes.HasPrefix(own, []byte("{")):
		joined = append(joined, own[1:]...)
	case bytes.HasPrefix(own, []byte("[")): // the joined members become one more element
		joined = slices.Concat([]byte("["), joined, []byte("},"), own[1:])
	default:
		joined = append(joined, '}')
	}
	ok, _ := f.sub.matchValue(w, joined, 0, depth)
	return ok
}
