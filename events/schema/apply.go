package schema

import (
	"crypto/sha256"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

const (
	// maxNesting limits the subschemas that are being applied at once, and frameMemory is the
	// stack that each takes.
	maxNesting, frameMemory = 500, 2 << 10
	// keyMemory is what it takes to remember one member or item, in bytes.
	keyMemory = 96
)

// subschema is the compiled form of a schema or one of its parts.
type subschema struct {
	types     []string // nil allows all
	rules     []rule
	screen    screen
	recursive bool // it has a $recursiveAnchor
}

// rule checks one keyword. It must pay for its work first. It must not stop early in a map, or
// nodes would disagree on the cost.
type rule func(*instance) bool

// instance is a value in an event.
type instance struct {
	*run
	value  any
	parent *instance
	key    any // its name or index in parent

	// evaluated has the keys that subschemas have evaluated, if the run tracks them. Those from
	// own on belong to the innermost subschema.
	evaluated []any
	own       int
}

// satisfies applies a subschema.
func (in *instance) satisfies(s *subschema) bool {
	in.spend(4+int64(len(s.rules)), 0)
	if s.types != nil && !slices.ContainsFunc(s.types, in.hasType) {
		return in.fail("got %s, want %s", typeOf(in.value), strings.Join(s.types, " or "))
	}
	in.nesting++
	if in.nesting > maxNesting {
		in.stop(refuse("makes the schema apply more than %d subschemas within each other", maxNesting))
	}
	in.spend(0, frameMemory)
	own := in.own
	outermost := in.outermost
	in.own = len(in.evaluated)
	if s.recursive && outermost == nil {
		in.outermost = s
	}
	ok := true
	for _, check := range s.rules {
		failures := len(in.failures)
		if check(in) {
			in.failures = in.failures[:failures] // those of its alternatives
		} else {
			ok = false
		}
	}
	if !ok {
		in.evaluated = in.evaluated[:in.own]
	}
	in.own = own
	in.outermost = outermost
	in.nesting--
	in.memory -= frameMemory
	return ok
}

// try runs a check whose failures need no explanation.
func (in *instance) try(check func() bool) bool {
	failures := len(in.failures)
	ok := check()
	in.failures = in.failures[:failures]
	return ok
}

// has applies a subschema to a member or an item.
func (in *instance) has(key, value any, s *subschema) bool {
	child := &instance{run: in.run, value: value, parent: in, key: key}
	memory := in.memory
	ok := child.satisfies(s)
	in.memory = memory
	child.evaluated = nil // a failure may keep the child
	return ok
}

// mark records that a member or an item has been evaluated.
func (in *instance) mark(key any) {
	if in.tracking {
		in.spend(1, keyMemory)
		in.evaluated = append(in.evaluated, key)
	}
}

// each applies to every member or item the subschema that choose returns for its key, if any.
func (in *instance) each(choose func(key any) *subschema) bool {
	ok := true
	visit := func(key, value any) {
		if s := choose(key); s != nil {
			in.mark(key)
			ok = in.has(key, value, s) && ok
		}
	}
	switch v := in.value.(type) {
	case []any:
		in.spend(int64(len(v)), 0)
		for i, item := range v {
			visit(i, item)
		}
	case map[string]any:
		for name, member := range v {
			in.spend(1+int64(len(name)/128), 0)
			visit(name, member)
		}
	}
	return ok
}

func typeOf(v any) string {
	switch v.(type) {
	case bool:
		return "boolean"
	case json.Number:
		return "number"
	case string:
		return "string"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "null"
}

func (in *instance) hasType(name string) bool {
	if n, ok := in.value.(json.Number); ok && name == "integer" {
		return in.exact(n).IsInt()
	}
	return typeOf(in.value) == name
}

// exact parses a number, and pays for one operation with it.
func (r *run) exact(n json.Number) *big.Rat {
	r.spend(int64(12+r.widest/2), 0)
	exact, _ := new(big.Rat).SetString(string(n)) // decode has validated it
	return exact
}

func (r *run) matches(p *program, text string) bool {
	r.spend(1+int64(1+len(text))*p.threads/8, 0)
	return p.MatchString(text)
}

// digest is the same for equal values, such as 1 and 1.0, and only for those.
type digest [sha256.Size]byte

func (r *run) digest(v any) digest {
	r.spend(6, 0)
	h := sha256.New()
	add := func(part digest) { h.Write(part[:]) }
	h.Write([]byte(typeOf(v)))
	switch v := v.(type) {
	case bool:
		h.Write([]byte(strconv.FormatBool(v)))
	case json.Number:
		h.Write([]byte(r.exact(v).String()))
	case string:
		r.spend(int64(len(v)/16), 0)
		h.Write([]byte(v))
	case []any:
		for _, item := range v {
			add(r.digest(item))
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			add(r.digest(name))
			add(r.digest(v[name]))
		}
	}
	return digest(h.Sum(nil))
}
