package schema

// maxScreenDepth is how many references and members a screen follows. References may form a cycle.
const maxScreenDepth = 8

// screen holds the keywords of a subschema that tell the alternatives of a union apart. Checking
// them first keeps a recursive union from descending into every alternative at every level,
// which takes exponential time.
type screen struct {
	rules      []rule       // const, enum and required
	parts      []*subschema // $ref and allOf
	properties map[string]*subschema
}

// screen returns that of the subschema which is being compiled from s.
func (s source) screen() *screen { return &s.done[s.pointer].screen }

// screening makes a keyword's rule a part of the screen too.
func screening(compile func(k, parent source) rule) func(k, parent source) rule {
	return func(k, parent source) rule {
		check := compile(k, parent)
		own := parent.screen()
		own.rules = append(own.rules, check)
		return check
	}
}

// passesScreen returns false only if the value cannot satisfy s. Of an object's members, it looks
// only at those that have none of their own.
func (in *instance) passesScreen(s *subschema, depth int) bool {
	if depth == maxScreenDepth {
		return true
	}
	in.spend(1, 0)
	for _, check := range s.screen.rules {
		if !check(in) {
			return false
		}
	}
	for _, part := range s.screen.parts {
		if !in.passesScreen(part, depth+1) {
			return false
		}
	}
	if s.screen.properties == nil {
		return true
	}
	members, _ := in.value.(map[string]any)
	ok := true
	for name, member := range members {
		in.spend(1+int64(len(name)/128), 0)
		if property := s.screen.properties[name]; property != nil && isScalar(member) {
			child := &instance{run: in.run, value: member, parent: in, key: name}
			ok = child.passesScreen(property, depth+1) && ok
		}
	}
	return ok
}

func isScalar(v any) bool {
	kind := typeOf(v)
	return kind != "object" && kind != "array"
}

// alternatives counts the subschemas that the value satisfies, and stops when it has enough. It
// explains the failures of those that pass their screen, or else why none does.
func (in *instance) alternatives(all []*subschema, enough int) (n int) {
	_, isObject := in.value.(map[string]any)
	applied := false
	for _, s := range all {
		if isObject && !in.try(func() bool { return in.passesScreen(s, 0) }) {
			continue
		}
		applied = true
		if in.satisfies(s) {
			n++
		}
		if n == enough {
			break
		}
	}
	if !applied {
		for _, s := range all {
			in.passesScreen(s, 0)
		}
	}
	return n
}
