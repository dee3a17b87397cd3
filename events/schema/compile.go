package schema

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const (
	// maxParts limits a schema's values. Objects, booleans and numbers count at least four times.
	maxParts = 20_000
	// maxPath limits the names and IDs from the root to a value, in bytes.
	maxPath = 1 << 10
	// partMemory is what a compiled part takes, in bytes.
	partMemory = 128
)

// draftOf returns the number or year of the draft that $schema names, or 0.
func draftOf(address string) int {
	_, name, _ := strings.Cut(strings.TrimSuffix(address, "#"), "://json-schema.org/")
	return map[string]int{
		"draft-04/schema": 4, "draft-06/schema": 6, "draft-07/schema": 7,
		"draft/2019-09/schema": 2019, "draft/2020-12/schema": 2020, "schema": 2020,
	}[name]
}

// compiled is a schema that is ready for use. It is immutable.
type compiled struct {
	root        *subschema
	turns       chan struct{}
	memory      int64
	widest      int  // see run.widest
	unevaluated bool // runs must track which members and items they have evaluated
}

// compiler turns a schema's keywords into rules. The first mistake stops its run.
type compiler struct {
	compiled
	run      *run
	patterns programs
	done     map[string]*subschema // by pointer
	named    map[string]source     // by the URL of an ID or an anchor
	declared map[string]bool       // the names under all properties keywords
	links    []func()              // resolve references, once all names are known
}

// source is a value in the text of a schema.
type source struct {
	*compiler
	value   any
	pointer string
	base    *url.URL
	draft   int
}

// compile compiles a schema. The limits on its size do not apply to a stored one, which another build may have accepted.
func compile(text string, stored bool) (_ *compiled, err error) {
	size := MaxSchema
	if stored {
		size = max(size, len(text))
	}
	r := newRun(context.Background(), size)
	defer r.end(&err)
	doc, err := r.decode([]byte(text), size)
	if err != nil {
		return nil, fmt.Errorf("read JSON Schema: %w", err)
	}
	parts := r.parts(doc, 0)
	if parts > maxParts && !stored {
		return nil, fmt.Errorf("the JSON Schema is too complex; the limits are about %d subschemas and numbers, %d strings, and %d bytes of nested names",
			maxParts/4, maxParts, maxPath)
	}
	c := &compiler{run: r, patterns: programs{all: map[string]*program{}}, done: map[string]*subschema{}, declared: map[string]bool{}}
	root := source{compiler: c, value: doc, base: &url.URL{Scheme: "covey", Host: "schema", Path: "/"}, draft: 2020}
	c.named = map[string]source{root.base.String(): root}
	c.root = root.subschema()
	for i := 0; i < len(c.links); i++ { // a link can add more
		c.links[i]()
	}
	c.turns = newTurns()
	c.widest = r.widest
	c.memory = r.memory + c.patterns.memory + parts*partMemory
	return new(c.compiled), nil
}

// parts returns the size of a schema's value for maxParts. path is the length of its location.
func (r *run) parts(v any, path int) int64 {
	n := int64(4)
	switch v := v.(type) {
	case string:
		return 1
	case []any:
		for _, item := range v {
			n += r.parts(item, path+4)
		}
	case map[string]any:
		for _, name := range []string{"id", "$id"} {
			id, _ := v[name].(string)
			path += len(id)
		}
		for name, member := range v {
			n += r.parts(member, path+1+len(name))
		}
	default:
		n += int64(r.widest / 8)
	}
	if path > maxPath {
		return maxParts + 1
	}
	return n
}

// require stops the compiler unless ok is true.
func (s source) require(ok bool, format string, args ...any) {
	if !ok {
		s.run.stop(fmt.Errorf("compile JSON Schema: #%s: %.500s", s.pointer, fmt.Sprintf(format, args...)))
	}
}

// as returns the value, which must have the type T.
func as[T any](s source) T {
	v, ok := s.value.(T)
	s.require(ok, "got %s, want %s", typeOf(s.value), typeOf(v))
	return v
}

// get returns a member or an item, and whether it exists.
func (s source) get(name string) (_ source, ok bool) {
	parent := s.value
	s.value = nil
	s.pointer = s.pointer + "/" + escape(name)
	switch parent := parent.(type) {
	case map[string]any:
		s.value, ok = parent[name]
	case []any:
		if i, _ := strconv.Atoi(name); uint(i) < uint(len(parent)) && strconv.Itoa(i) == name {
			s.value = parent[i]
			ok = true
		}
	}
	return s, ok
}

// listOf compiles each item of an array.
func listOf[T any](s source, compile func(source) T) (all []T) {
	for i := range as[[]any](s) {
		item, _ := s.get(strconv.Itoa(i))
		all = append(all, compile(item))
	}
	return all
}

// mapOf compiles each member of an object, in the same order on every node.
func mapOf[T any](s source, compile func(source) T) map[string]T {
	all := map[string]T{}
	for _, name := range slices.Sorted(maps.Keys(as[map[string]any](s))) {
		member, _ := s.get(name)
		all[name] = compile(member)
	}
	return all
}

func (s source) count() int {
	n, _ := as[json.Number](s).Float64() // infinite if it is too large
	s.require(n >= 0 && n == math.Trunc(n), "must be a non-negative integer")
	return int(min(n, math.MaxInt32))
}

func (s source) program(text string) *program {
	p, err := s.patterns.compile(text)
	s.require(err == nil, "%v", err)
	return p
}

// url resolves the value against the base.
func (s source) url() *url.URL {
	u, err := s.base.Parse(as[string](s))
	s.require(err == nil, "%v", err)
	return u
}

// subschema compiles the value, unless that has happened.
func (s source) subschema() *subschema {
	if known := s.done[s.pointer]; known != nil {
		return known
	}
	sub := &subschema{}
	s.done[s.pointer] = sub
	if allowed, ok := s.value.(bool); ok {
		if !allowed {
			sub.rules = []rule{func(in *instance) bool { return in.fail("is not allowed") }}
		}
		return sub
	}
	members := as[map[string]any](s)
	if k, ok := s.get("$schema"); ok {
		s.draft = draftOf(as[string](k))
		k.require(s.draft != 0, "unknown draft; "+selfContained)
	}
	if s.pointer == "" {
		s.name(s.base.String())
	}
	if members["$ref"] != nil && s.draft < 2019 { // these drafts ignore the other keywords
		members = map[string]any{"$ref": members["$ref"], "definitions": members["definitions"]}
	} else {
		s = s.register()
	}
	if _, ok := members["type"]; ok {
		k, _ := s.get("type")
		sub.types = k.types()
	}
	sub.recursive = members["$recursiveAnchor"] == true
	for _, keyword := range keywords() {
		if _, ok := members[keyword.name]; !ok || s.draft < keyword.since {
			continue
		}
		if k, ok := s.get(keyword.name); ok {
			sub.rules = append(sub.rules, keyword.compile(k, s))
		}
	}
	return sub
}

// register records a subschema's ID and anchors, and returns it with its own base.
func (s source) register() source {
	id := "$id"
	if s.draft == 4 {
		id = "id"
	}
	var anchors []string
	if k, ok := s.get(id); ok {
		outer := s.base.String()
		s.base = k.url()
		anchors = []string{s.base.Fragment}
		s.base.Fragment = ""
		if s.base.String() != outer {
			s.name(s.base.String())
		}
	}
	for _, keyword := range []string{"$anchor", "$dynamicAnchor"} {
		if k, ok := s.get(keyword); ok {
			anchors = append(anchors, as[string](k))
		}
	}
	for _, anchor := range anchors {
		if anchor != "" {
			s.name(s.base.String() + "#" + anchor)
		}
	}
	return s
}

func (s source) name(name string) {
	other, taken := s.named[name]
	s.require(!taken || other.pointer == s.pointer, "has the same ID or anchor as #%s", other.pointer)
	s.named[name] = s
}

const selfContained = "a schema may only refer to its own parts, such as #/$defs/item"

// target returns the subschema that the value refers to.
func (s source) target() *subschema {
	u := s.url()
	anchor, path, _ := strings.Cut(u.Fragment, "/")
	isPointer := strings.HasPrefix(u.Fragment, "/")
	u.Fragment = anchor
	to, ok := s.named[u.String()]
	if isPointer {
		for name := range strings.SplitSeq(path, "/") {
			if to, ok = to.get(unescape(name)); !ok {
				break
			}
		}
	}
	s.require(ok, "cannot find %.200s; "+selfContained, s.value)
	return to.subschema()
}
