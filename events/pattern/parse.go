package pattern

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// maxNesting limits a pattern's nesting depth, maxPath the names that lead to a value, and
// maxSize the whole pattern. The last two are in bytes.
const maxNesting, maxPath, maxSize = 64, 1 << 10, 64 << 10

// Error identifies the invalid part of a pattern and explains what is allowed there.
type Error struct {
	Path   string // such as detail.total[0]; empty for the pattern as a whole
	Reason string
}

func (e *Error) Error() string {
	if e.Path == "" {
		return "event pattern: " + e.Reason
	}
	return "event pattern: " + e.Path + ": " + e.Reason
}

func errorAt(path, format string, args ...any) error {
	return &Error{Path: path, Reason: fmt.Sprintf(format, args...)}
}

// Parse parses an event pattern. It rejects the same patterns as AWS, apart from size
// limits. The error is an *Error unless data is not JSON.
func Parse(data []byte) (*Pattern, error) {
	if len(data) > maxSize {
		return nil, errorAt("", "has %d bytes; the limit is %d", len(data), maxSize)
	}
	return parse(data, true)
}

// ParseStored is like Parse, for a pattern that some build has accepted. It ignores this build's limits on size and depth.
func ParseStored(data []byte) (*Pattern, error) { return parse(data, false) }

// decoder reads a pattern's JSON.
type decoder struct {
	*json.Decoder
	limited bool
}

func parse(data []byte, limited bool) (*Pattern, error) {
	dec := decoder{json.NewDecoder(bytes.NewReader(data)), limited}
	dec.UseNumber()
	tree, err := readTree(dec, "", 0)
	if err != nil {
		return nil, err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return nil, errorAt("", "unexpected data after the object")
	}
	members, ok := tree.([]member)
	if !ok {
		return nil, errorAt("", `must be an object, such as {"source": ["shop"]}`)
	}
	if n := countDots(members); limited && n > maxDots {
		return nil, errorAt("", "has %d dots in its names; the limit is %d, so use nested objects", n, maxDots)
	}
	root, err := parseObject("", members)
	if err != nil {
		return nil, err
	}
	return &Pattern{root: root}, nil
}

// member is a field of a JSON object in a pattern. Decoding into a map would lose the
// order and hide duplicate names.
type member struct {
	name  string
	value any // []member, []any, string, json.Number, bool or nil
}

func readTree(dec decoder, path string, depth int) (any, error) {
	if dec.limited && depth > maxNesting {
		return nil, errorAt(path, "is nested deeper than %d levels", maxNesting)
	}
	if dec.limited && len(path) > maxPath {
		return nil, errorAt("", "has nested names of more than %d bytes", maxPath)
	}
	token, err := dec.Token()
	if err != nil {
		return nil, fmt.Errorf("read event pattern as JSON: %w", err)
	}
	switch token {
	case json.Delim('{'):
		return readMembers(dec, path, depth)
	case json.Delim('['):
		list := []any{}
		for dec.More() {
			v, err := readTree(dec, element(path, len(list)), depth+1)
			if err != nil {
				return nil, err
			}
			list = append(list, v)
		}
		_, err = dec.Token()
		return list, wrapJSON(err)
	}
	return token, nil
}

func readMembers(dec decoder, path string, depth int) (any, error) {
	members := []member{}
	seen := map[string]bool{}
	for dec.More() {
		token, err := dec.Token()
		if err != nil {
			return nil, wrapJSON(err)
		}
		name, _ := token.(string)
		if seen[name] {
			return nil, errorAt(join(path, name), "appears twice; put all its values in one list")
		}
		seen[name] = true
		v, err := readTree(dec, join(path, name), depth+1)
		if err != nil {
			return nil, err
		}
		members = append(members, member{name, v})
	}
	_, err := dec.Token()
	return members, wrapJSON(err)
}

func wrapJSON(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read event pattern as JSON: %w", err)
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

func element(path string, i int) string { return path + "[" + strconv.Itoa(i) + "]" }

func parseObject(path string, members []member) (*object, error) {
	o := &object{onlyAbsence: true}
	var err error
	if o.required, err = o.parseClause(path, members); err != nil {
		return nil, err
	}
	if len(o.fields) > maxFields {
		return nil, errorAt(path, "names more than %d fields", maxFields)
	}
	met := o.absent()
	o.absentOK = o.required.matches(&met)
	return o, nil
}

// parseClause adds the members' fields to o and returns the clause that combines them.
func (o *object) parseClause(path string, members []member) (clause, error) {
	if len(members) == 0 {
		return clause{}, errorAt(path, "is empty; name a field, or leave it out to match everything")
	}
	var c clause
	for _, m := range nest(members) {
		at := join(path, m.name)
		if m.name == "$or" {
			or, err := o.parseOr(path, m.value)
			if err != nil {
				return clause{}, err
			}
			c.ors = append(c.ors, or)
			continue
		}
		f, err := parseField(at, m)
		if err != nil {
			return clause{}, err
		}
		c.all = append(c.all, len(o.fields))
		o.fields = append(o.fields, f)
		o.onlyAbsence = o.onlyAbsence && f.onlyAbsence()
	}
	return c, nil
}

func (o *object) parseOr(path string, v any) ([]clause, error) {
	at := join(path, "$or")
	list, _ := v.([]any)
	if len(list) < 2 {
		return nil, errorAt(at, `must be a list of at least two objects, such as [{"a": [1]}, {"b": [2]}]`)
	}
	var or []clause
	for i, v := range list {
		members, ok := v.([]member)
		if !ok {
			return nil, errorAt(element(at, i), "must be an object")
		}
		// Fields within $or belong to the object that $or is in.
		c, err := o.parseClause(element(at, i), members)
		if err != nil {
			return nil, err
		}
		or = append(or, c)
	}
	return or, nil
}

func parseField(path string, m member) (field, error) {
	f := field{name: m.name}
	var err error
	switch v := m.value.(type) {
	case []member:
		if f.sub, err = parseObject(path, v); err != nil {
			return field{}, err
		}
		f.absentOK = f.sub.absentOK
	case []any:
		if len(v) == 0 {
			return field{}, errorAt(path, "is an empty list, which nothing matches")
		}
		for i, entry := range v {
			c, err := parseEntry(element(path, i), entry)
			if err != nil {
				return field{}, err
			}
			if c == nil {
				f.absentOK = true
				continue
			}
			f.any = append(f.any, c)
			f.count(c)
		}
	default:
		return field{}, errorAt(path, `must be a list of values or conditions, such as ["a", {"prefix": "b"}], or an object`)
	}
	return f, nil
}

func (f *field) count(c condition) {
	f.tests++
	switch c := c.(type) {
	case anythingBut:
		for _, not := range c {
			f.count(not)
		}
	case equalText, equalLiteral, prefix, suffix, exists:
	default:
		f.scans++
	}
}

func (f *field) onlyAbsence() bool {
	if f.sub != nil {
		return f.sub.onlyAbsence
	}
	return len(f.any) == 0
}
