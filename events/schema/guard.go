package schema

import (
	"encoding/json"
	"errors"
	"hash/maphash"
	"math/big"
	"reflect"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// The library has no limits and takes no context. So each subschema becomes an empty shell with
// one extension, a guard, which pays for the original before it runs it. A guard finds its run
// through the first part of the value's location.

const (
	// maxNesting limits the subschemas that are being applied at once, and frameMemory is the
	// stack that each takes.
	maxNesting, frameMemory = 500, 6 << 10
	// maxFailures is how many failures keep their explanation.
	maxFailures = 100
)

// guard meters one subschema.
type guard struct {
	of    *compiled
	inner jsonschema.Schema
	// listed counts the names and values that it lists, and numbers those that are numbers.
	listed, numbers int64
	// names and unique are keywords that the library cannot run under a guard.
	names  *jsonschema.Schema
	unique bool
	// omitted stands for a failure that is not explained.
	omitted jsonschema.ValidationError
}

// extension is a function that acts as a keyword.
type extension func(*jsonschema.ValidatorContext, any)

// Validate implements jsonschema.SchemaExt.
func (f extension) Validate(ctx *jsonschema.ValidatorContext, v any) { f(ctx, v) }

func (s *compiled) run(id any) *run {
	r, _ := s.runs.Load(id)
	return r.(*run)
}

func (s *compiled) addGuards() (guards int64, _ error) {
	all := map[*jsonschema.Schema]bool{}
	collect(reflect.ValueOf(s.root), all)
	for shell := range all {
		if shell.DynamicRef != nil { // only the library knows its targets, so they would run unguarded
			return 0, errors.New("the JSON Schema uses $dynamicRef, whose cost cannot be limited; use $ref instead")
		}
		shell.Location = "" // the library concatenates these to describe a cycle
		g := newGuard(s, shell)
		for _, field := range reflect.ValueOf(shell).Elem().Fields() {
			if field.CanSet() {
				field.SetZero()
			}
		}
		shell.RecursiveAnchor = g.inner.RecursiveAnchor
		shell.DraftVersion = 6 // for later drafts, the library copies each string
		shell.Extensions = []jsonschema.SchemaExt{extension(g.validate)}
		s.unevaluated = s.unevaluated || g.inner.UnevaluatedItems != nil || g.inner.UnevaluatedProperties != nil
	}
	s.entry.Bool, s.entry.Location = nil, ""
	s.entry.Extensions = []jsonschema.SchemaExt{extension(func(ctx *jsonschema.ValidatorContext, id any) {
		r := s.run(id)
		r.widest = max(r.widest, s.widest)
		ctx.AddErr(ctx.Validate(s.root, r.doc, []string{id.(string)}))
	})}
	return int64(len(all)), nil
}

// collect finds the subschemas below v. It uses reflection so that it misses no keyword.
func collect(v reflect.Value, all map[*jsonschema.Schema]bool) {
	if !v.IsValid() || !v.CanInterface() {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if s, _ := reflect.TypeAssert[*jsonschema.Schema](v); s != nil && !all[s] {
			all[s] = true
			collect(v.Elem(), all)
		}
	case reflect.Interface:
		collect(v.Elem(), all)
	case reflect.Struct:
		for i := range v.NumField() {
			collect(v.Field(i), all)
		}
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			collect(element, all)
		}
	}
}

func newGuard(of *compiled, s *jsonschema.Schema) *guard {
	g := &guard{of: of, inner: *s, names: s.PropertyNames, unique: s.UniqueItems}
	g.inner.PropertyNames, g.inner.UniqueItems = nil, false
	if g.names != nil || g.unique {
		g.inner.Extensions = []jsonschema.SchemaExt{extension(g.ownKeywords)}
	}
	if s.Format != nil && s.Format.Name == "regex" { // the compiler's would keep the program
		g.inner.Format = &jsonschema.Format{Name: "regex", Validate: func(v any) error {
			text, _ := v.(string)
			_, err := parseRegexp(text)
			return err
		}}
	}
	if s.Const != nil {
		g.count(*s.Const)
	}
	if s.Enum != nil {
		g.count(s.Enum.Values)
	}
	g.listed += int64(len(s.Required) + len(s.DependentSchemas))
	for _, names := range s.DependentRequired {
		g.listed += int64(1 + len(names))
	}
	for _, dependency := range s.Dependencies {
		names, _ := dependency.([]string)
		g.listed += int64(1 + len(names))
	}
	return g
}

func (g *guard) count(v any) {
	g.listed++
	switch v := v.(type) {
	case json.Number:
		g.numbers++
	case string:
		g.listed += int64(len(v) >> 8)
	case []any:
		for _, item := range v {
			g.count(item)
		}
	case map[string]any:
		for _, member := range v {
			g.count(member)
		}
	}
}

func (g *guard) validate(ctx *jsonschema.ValidatorContext, v any) {
	r := g.of.run(ctx.ValueLocation()[0])
	if r.nesting++; r.nesting > maxNesting {
		r.stop(refuse("makes the schema apply more than %d subschemas within each other", maxNesting))
	}
	failures, before := r.failures, r.memory
	steps, memory := g.cost(r, v)
	r.spend(steps, memory+frameMemory)
	err := ctx.Validate(&g.inner, v, nil)
	if err != nil && (g.inner.Ref != nil || g.inner.RecursiveRef != nil) {
		r.spend(8*r.nesting, 0) // the library may have described a cycle
	}
	r.nesting--
	switch {
	case err == nil: // the failures of its alternatives are garbage now
		r.failures, r.memory = failures, before
	case failures >= maxFailures:
		r.memory, err = before+24, &g.omitted
	default:
		r.failures++
		r.memory -= frameMemory - 2<<10
	}
	ctx.AddErr(err)
}

// cost returns the steps and bytes that the subschema may take for v, without its own subschemas.
func (g *guard) cost(r *run, v any) (steps, memory int64) {
	s, children := &g.inner, int64(0)
	steps = 8 + r.nesting/8 + g.listed/4
	switch v := v.(type) {
	case json.Number:
		steps += (1 + g.numbers) * r.numberSteps()
	case string:
		size := int64(len(v))
		steps += size / 32
		if p, ok := s.Pattern.(*program); ok {
			steps += size * p.threads / 8
		}
		if s.Format != nil && s.Format.Name == "regex" {
			return steps + 200*min(size, maxRegexp), 2 << 10 * min(size, maxRegexp)
		} else if s.Format != nil { // many of them split the string
			for _, separator := range []string{".", "-", "/", ":"} {
				memory += 16 * int64(strings.Count(v, separator))
			}
			return steps + size, memory + size
		}
	case []any:
		children, steps = int64(len(v)), steps+g.numbers*r.numberSteps()
	case map[string]any:
		children, steps = int64(len(v)), steps+g.numbers*r.numberSteps()
		memory = 32 * (children + g.listed) // a failure lists names
		var size int64
		for name := range v {
			size += int64(1 + len(name))
		}
		steps += size / 128
		for p := range s.PatternProperties {
			steps += children + size*p.(*program).threads/8
		}
	}
	if g.of.unevaluated {
		return steps + 4*children, memory + 96*children
	}
	return steps + children, memory
}

// ownKeywords implements propertyNames, where the library would lose the value's location, and
// uniqueItems, where an event could make all of its hashes collide.
func (g *guard) ownKeywords(ctx *jsonschema.ValidatorContext, v any) {
	if members, ok := v.(map[string]any); ok && g.names != nil {
		for name := range members {
			ctx.AddErr(ctx.Validate(g.names, name, []string{name}))
		}
	}
	items, _ := v.([]any)
	if !g.unique || len(items) < 2 {
		return
	}
	r, seed := g.of.run(ctx.ValueLocation()[0]), maphash.MakeSeed()
	r.spend(0, 40*int64(len(items)))
	seen := make(map[uint64]int, len(items))
	for i, item := range items {
		sum := r.hash(seed, item)
		if j, ok := seen[sum]; ok {
			if equal, _ := ctx.Equals(items[j], item); equal { // it fails only for values that are not JSON
				ctx.AddError(&kind.UniqueItems{Duplicates: [2]int{j, i}})
				return
			}
		}
		seen[sum] = i
	}
}

// hash returns the same sum for equal values.
func (r *run) hash(seed maphash.Seed, v any) (sum uint64) {
	r.spend(2, 0)
	switch v := v.(type) {
	case json.Number:
		r.spend(r.numberSteps(), 0)
		exact, _ := new(big.Rat).SetString(string(v)) // decode has validated it
		return maphash.String(seed, exact.String()) + 1
	case string:
		r.spend(int64(len(v)/128), 0)
		return maphash.String(seed, v)
	case []any:
		sum = 1
		for _, item := range v {
			sum = maphash.Comparable(seed, [2]uint64{sum, r.hash(seed, item)})
		}
	case map[string]any:
		for name, member := range v {
			sum += maphash.Comparable(seed, [3]uint64{r.hash(seed, name), r.hash(seed, member)})
		}
	default:
		sum = maphash.Comparable(seed, v)
	}
	return sum
}
