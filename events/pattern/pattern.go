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
// leaf values, not to objects or empty arrays, and {"a.b": …} means {"a": {"b": …}} in both
// patterns and events. Unlike in AWS, numbers are not range-limited, and the last of duplicate names wins.
package pattern

import "errors"

// A match may take this many steps of about 10 ns. Without a limit, a pattern with many conditions
// and an event with many values would keep the leader of the events busy for minutes.
const baseSteps, stepsPerByte = 1 << 20, 16

// ErrTooMuchWork means that it is unknown whether an event matches. Every node gets the same result.
var ErrTooMuchWork = errors.New("the event takes too many steps to match; use fewer conditions in the pattern, or shorter arrays in the event")

// work counts the steps that a match has left.
type work struct{ left int }

func (w *work) spend(steps int) (ok bool) {
	w.left -= steps
	return w.left >= 0
}

// maxDepth limits recursion into nested arrays. encoding/json has the same limit.
const maxDepth = 10000

// Pattern is a parsed event pattern. It is immutable and safe for concurrent use.
type Pattern struct {
	root *object
}

// Match reports whether the event, a JSON object, matches. To avoid repeating the work
// for every rule, it assumes that the JSON has been validated. The result for invalid
// JSON is unspecified.
func (p *Pattern) Match(event []byte) (bool, error) { return p.match(event, bits{}) }

// MayMatch is [Pattern.Match] for an event whose top-level member name should have been an object, but could not be
// parsed. It assumes that the unknown object meets all conditions.
func (p *Pattern) MayMatch(event []byte, name string) (bool, error) {
	var assumed bits
	for f := range p.root.fields {
		assumed.put(f, p.root.fields[f].name == name && p.root.fields[f].sub != nil)
	}
	return p.match(event, assumed)
}

func (p *Pattern) match(event []byte, assumed bits) (bool, error) {
	i := skipSpace(event, 0)
	if i == len(event) || event[i] != '{' {
		return false, nil
	}
	w := &work{left: baseSteps + stepsPerByte*len(event)}
	met, _ := p.root.meet(w, event, i, 0)
	if w.left < 0 {
		return false, ErrTooMuchWork
	}
	for word := range met {
		met[word] |= assumed[word]
	}
	return p.root.required.matches(&met), nil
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
	// tests counts the conditions, and scans those that may read all of a value.
	tests, scans int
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
func (o *object) match(w *work, data []byte, i, depth int) (ok bool, end int) {
	met, end := o.meet(w, data, i, depth)
	return w.left >= 0 && o.required.matches(&met), end
}

// meet returns the fields that the object at data[i] matches, and its end offset.
func (o *object) meet(w *work, data []byte, i, depth int) (met bits, end int) {
	if !w.spend(len(o.fields)) {
		return met, len(data)
	}
	met = o.absent()
	var dotted bits // the fields that start a name with a dot
	start := i
	i = skipSpace(data, i+1)
	for i < len(data) && data[i] == '"' && w.spend(1+len(o.fields)/4) {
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
				// The alternatives of $or may each read the value again.
				if i > 0 && !w.spend((i-value)/4) {
					return met, len(data)
				}
				var ok bool
				ok, i = o.fields[f].match(w, data, value, depth+1)
				met.put(f, ok)
			} else if o.fields[f].starts(name) {
				dotted.put(f, true)
			}
		}
		if i == 0 {
			i = skip(data, value)
		}
		i = next(data, i)
	}
	end = min(i+1, len(data))
	for f := range o.fields {
		if dotted.has(f) {
			met.put(f, o.fields[f].matchDotted(w, data[start:end], depth+1))
		}
	}
	return met, end
}

func (f *field) match(w *work, data []byte, i, depth int) (ok bool, end int) {
	if f.sub != nil {
		return f.sub.matchValue(w, data, i, depth)
	}
	found, ok, end := f.matchValues(w, data, i, depth)
	return ok || !found && f.absentOK, end
}

// matchValue matches o against a JSON value of any type.
func (o *object) matchValue(w *work, data []byte, i, depth int) (ok bool, end int) {
	switch {
	case i >= len(data) || depth > maxDepth:
		return false, len(data)
	case data[i] == '{':
		return o.match(w, data, i, depth)
	case data[i] != '[':
		return o.absentOK, skip(data, i)
	}
	one := false
	all := true
	i = skipSpace(data, i+1)
	if i < len(data) && data[i] == ']' {
		return o.absentOK, i + 1
	}
	for i < len(data) && data[i] != ']' {
		ok, i = o.matchValue(w, data, i, depth+1)
		one = one || ok
		all = all && ok
		i = next(data, i)
	}
	if o.onlyAbsence {
		return all, min(i+1, len(data))
	}
	return one, min(i+1, len(data))
}

// matchValues tests the conditions against the value at data[i], or against each
// element of an array. found reports whether there was any leaf value.
func (f *field) matchValues(w *work, data []byte, i, depth int) (found, ok bool, end int) {
	switch {
	case i >= len(data) || depth > maxDepth:
		return false, false, len(data)
	case data[i] == '{':
		return false, false, skip(data, i)
	case data[i] != '[':
		v, end := read(data, i)
		if !w.spend(f.tests + f.scans*(2+(end-i)/8)) {
			return false, false, len(data)
		}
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
		found1, ok1, i = f.matchValues(w, data, i, depth+1)
		found = found || found1
		ok = ok || ok1
		i = next(data, i)
	}
	return found, ok, min(i+1, len(data))
}
