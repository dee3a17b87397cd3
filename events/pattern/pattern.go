// Package pattern matches events against EventBridge event patterns, so a rule written
// for AWS selects the same events in Covey.
//
// A pattern mirrors the structure of the event. Every field in the pattern must match
// one of its listed values or conditions. Other fields are ignored:
//
//	{"source": ["shop"], "detail": {"total": [{"numeric": [">", 100]}], "state": ["paid", "sent"]}}
//
// The conditions are prefix, suffix, equals-ignore-case, wildcard, numeric, cidr,
// exists and anything-but. prefix and suffix also accept {"equals-ignore-case": …}.
// anything-but accepts values, or one of prefix, suffix, equals-ignore-case and
// wildcard. "$or" takes a list of alternative objects.
//
// An array in an event matches if any element does. An object in a pattern must match a
// single element, not fields drawn from several. If it only requires fields to be
// absent, they must be absent from every element. As in AWS, exists applies only to
// leaf values, not to objects or empty arrays. Unlike in AWS, numbers are not
// range-limited, dots in names are literal, and the last of duplicate names wins.
package pattern

// maxDepth limits recursion into nested arrays. encoding/json has the same limit.
const maxDepth = 10000

// Pattern is a parsed event pattern. It is immutable and safe for concurrent use.
type Pattern struct {
	root *object
}

// Match reports whether the event, a JSON object, matches. To avoid repeating the work
// for every rule, it assumes that the JSON has been validated. The result for invalid
// JSON is unspecified.
func (p *Pattern) Match(event []byte) bool {
	i := skipSpace(event, 0)
	if i == len(event) || event[i] != '{' {
		return false
	}
	ok, _ := p.root.match(event, i, 0)
	return ok
}

// object is the pattern for one JSON object in an event.
type object struct {
	fields   []field // all fields at this level, including those in $or
	required clause
	// absentOK means that a missing object matches. onlyAbsence means that the pattern
	// only requires fields to be absent.
	absentOK, onlyAbsence bool
}

// field is the pattern for one member: either a list of conditions or a nested object.
type field struct {
	name     string
	sub      *object
	any      []condition
	absentOK bool
}

// clause requires all the listed fields, given as indexes into object.fields, and one
// alternative of each $or.
type clause struct {
	all []int
	ors [][]clause
}

func (c clause) matches(met *bits) bool {
	for _, f := range c.all {
		if !met.has(f) {
			return false
		}
	}
	for _, or := range c.ors {
		if !anyMatches(or, met) {
			return false
		}
	}
	return true
}

func anyMatches(or []clause, met *bits) bool {
	for _, c := range or {
		if c.matches(met) {
			return true
		}
	}
	return false
}

// maxFields limits the fields in one pattern object, including those in $or.
const maxFields = 256

// bits is the set of an object's fields that matched.
type bits [maxFields / 64]uint64

func (b *bits) has(i int) bool { return b[i/64]&(1<<(i%64)) != 0 }

func (b *bits) put(i int, on bool) {
	b[i/64] &^= 1 << (i % 64)
	if on {
		b[i/64] |= 1 << (i % 64)
	}
}

// absent returns the fields that match when missing from the event.
func (o *object) absent() bits {
	var met bits
	for f := range o.fields {
		met.put(f, o.fields[f].absentOK)
	}
	return met
}

// match matches the object at data[i] in a single pass and returns its end offset.
func (o *object) match(data []byte, i, depth int) (ok bool, end int) {
	met := o.absent()
	i = skipSpace(data, i+1)
	for i < len(data) && data[i] == '"' {
		var name []byte
		name, i = text(data, i)
		i = skipSpace(data, i)
		if i == len(data) {
			break
		}
		value := skipSpace(data, i+1) // after the colon
		i = 0
		for f := range o.fields {
			if o.fields[f].name == string(name) {
				ok, i = o.fields[f].match(data, value, depth+1)
				met.put(f, ok)
			}
		}
		if i == 0 {
			i = skip(data, value)
		}
		i = next(data, i)
	}
	return o.required.matches(&met), min(i+1, len(data))
}

func (f *field) match(data []byte, i, depth int) (ok bool, end int) {
	if f.sub != nil {
		return f.sub.matchValue(data, i, depth)
	}
	found, ok, end := f.matchValues(data, i, depth)
	return ok || !found && f.absentOK, end
}

// matchValue matches o against a JSON value of any type.
func (o *object) matchValue(data []byte, i, depth int) (ok bool, end int) {
	switch {
	case i >= len(data) || depth > maxDepth:
		return false, len(data)
	case data[i] == '{':
		return o.match(data, i, depth)
	case data[i] != '[':
		return o.absentOK, skip(data, i)
	}
	one, all := false, true
	i = skipSpace(data, i+1)
	if i < len(data) && data[i] == ']' {
		return o.absentOK, i + 1
	}
	for i < len(data) && data[i] != ']' {
		ok, i = o.matchValue(data, i, depth+1)
		one, all = one || ok, all && ok
		i = next(data, i)
	}
	if o.onlyAbsence {
		return all, min(i+1, len(data))
	}
	return one, min(i+1, len(data))
}

// matchValues tests the conditions against the value at data[i], or against each
// element of an array. found reports whether there was any leaf value.
func (f *field) matchValues(data []byte, i, depth int) (found, ok bool, end int) {
	switch {
	case i >= len(data) || depth > maxDepth:
		return false, false, len(data)
	case data[i] == '{':
		return false, false, skip(data, i)
	case data[i] != '[':
		v, end := read(data, i)
		for _, c := range f.any {
			if c.matches(v) {
				return true, true, end
			}
		}
		return true, false, end
	}
	i = skipSpace(data, i+1)
	for i < len(data) && data[i] != ']' {
		var found1, ok1 bool
		found1, ok1, i = f.matchValues(data, i, depth+1)
		found, ok = found || found1, ok || ok1
		i = next(data, i)
	}
	return found, ok, min(i+1, len(data))
}
