package schema

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// keyword compiles one keyword. k is its value, and parent the subschema that has it.
type keyword struct {
	name    string
	since   int // the first draft that has it
	compile func(k, parent source) rule
}

// keywords lists all that affect the verdict, except type and those that only modify another.
// Rules run in this order.
func keywords() []keyword {
	return []keyword{
		{"definitions", 4, definitions},
		{"$defs", 2019, definitions},
		{"$ref", 4, reference(false)},
		{"$recursiveRef", 2019, reference(true)},
		{"$dynamicRef", 2020, dynamicReference},
		{"const", 6, screening(func(k, _ source) rule { return among(k, []any{k.value}) })},
		{"enum", 4, screening(func(k, _ source) rule { return among(k, as[[]any](k)) })},
		{"minimum", 4, bound("at least", 0, 1)},
		{"maximum", 4, bound("at most", 0, -1)},
		{"exclusiveMinimum", 4, exclusive("minimum", bound("more than", 1))},
		{"exclusiveMaximum", 4, exclusive("maximum", bound("less than", -1))},
		{"multipleOf", 4, multipleOf},
		{"minLength", 4, size("characters", "minimum")},
		{"maxLength", 4, size("characters", "maximum")},
		{"minItems", 4, size("items", "minimum")},
		{"maxItems", 4, size("items", "maximum")},
		{"minProperties", 4, size("properties", "minimum")},
		{"maxProperties", 4, size("properties", "maximum")},
		{"pattern", 4, pattern},
		{"format", 4, format},
		{"uniqueItems", 4, uniqueItems},
		{"prefixItems", 2020, func(k, _ source) rule { return tuple(listOf(k, source.subschema), nil) }},
		{"items", 4, items},
		{"contains", 6, contains},
		{"required", 4, screening(required)},
		{"dependencies", 4, dependencies},
		{"dependentRequired", 2019, dependencies},
		{"dependentSchemas", 2019, dependencies},
		{"propertyNames", 6, propertyNames},
		{"properties", 4, properties},
		{"patternProperties", 4, patternProperties},
		{"additionalProperties", 4, additionalProperties},
		{"not", 4, not},
		{"allOf", 4, allOf},
		{"anyOf", 4, anyOf},
		{"oneOf", 4, oneOf},
		{"if", 7, conditional},
		{"then", 7, definition},
		{"else", 7, definition},
		{"unevaluatedItems", 2019, unevaluated[[]any]},
		{"unevaluatedProperties", 2019, unevaluated[map[string]any]},
	}
}

// on returns a rule that checks only values of one type.
func on[T any](check func(in *instance, v T) bool) rule {
	return func(in *instance) bool {
		v, applies := in.value.(T)
		return !applies || check(in, v)
	}
}

func pass(*instance) bool { return true }

// optional compiles the subschema under a keyword, or returns nil.
func (s source) optional(keyword string) *subschema {
	if k, ok := s.get(keyword); ok {
		return k.subschema()
	}
	return nil
}

func (s source) types() []string {
	if name, ok := s.value.(string); ok {
		s.value = []any{name}
	}
	known := []string{"null", "boolean", "integer", "number", "string", "array", "object"}
	names := listOf(s, as[string])
	types := slices.DeleteFunc(slices.Clone(known), func(name string) bool { return !slices.Contains(names, name) })
	s.require(len(types) > 0 && len(types) == len(names), "choose from %s", strings.Join(known, ", "))
	return types
}

func definition(k, _ source) rule {
	k.subschema()
	return pass
}

func definitions(k, _ source) rule {
	mapOf(k, source.subschema)
	return pass
}

func reference(recursive bool) func(k, parent source) rule {
	return func(k, parent source) rule {
		var target *subschema
		k.links = append(k.links, func() {
			target = k.target()
			if own := parent.screen(); !recursive {
				own.parts = append(own.parts, target)
			}
		})
		return func(in *instance) bool {
			if recursive && target.recursive {
				return in.satisfies(cmp.Or(in.outermost, target))
			}
			return in.satisfies(target)
		}
	}
}

func dynamicReference(k, _ source) rule {
	k.require(false, "is not supported; use $ref instead")
	return nil
}

func among(k source, values []any) rule {
	types := map[string]bool{}
	allowed := map[digest]bool{}
	for _, v := range values {
		types[typeOf(v)] = true
		allowed[k.run.digest(v)] = true
	}
	whole, _ := json.Marshal(values)              // they were decoded from JSON
	text := fmt.Sprintf("%.*s", maxReason, whole) // a copy, so that the rule does not retain the rest
	return func(in *instance) bool {
		listed := types[typeOf(in.value)] && allowed[in.digest(in.value)]
		return listed || in.fail("must be one of %s", text)
	}
}

// bound allows the numbers whose comparison with the keyword's has one of the results.
func bound(want string, results ...int) func(k, _ source) rule {
	return func(k, _ source) rule {
		text := as[json.Number](k)
		limit := k.run.exact(text)
		return on(func(in *instance, n json.Number) bool {
			return slices.Contains(results, in.exact(n).Cmp(limit)) || in.fail("got %s, want %s %s", n, want, text)
		})
	}
}

// exclusive handles draft 4, in which the keyword is a flag that modifies another.
func exclusive(other string, compile func(k, _ source) rule) func(k, parent source) rule {
	return func(k, parent source) rule {
		if k.draft == 4 {
			if !as[bool](k) {
				return pass
			}
			k, _ = parent.get(other)
		}
		return compile(k, parent)
	}
}

func multipleOf(k, _ source) rule {
	text := as[json.Number](k)
	factor := k.run.exact(text)
	k.require(factor.Sign() > 0, "must be positive")
	return on(func(in *instance, n json.Number) bool {
		return new(big.Rat).Quo(in.exact(n), factor).IsInt() || in.fail("got %s, want a multiple of %s", n, text)
	})
}

func size(unit, side string) func(k, _ source) rule {
	return func(k, _ source) rule {
		limit := k.count()
		return func(in *instance) bool {
			n, counted := in.size()
			within := n >= limit
			if side == "maximum" {
				within = n <= limit
			}
			return counted != unit || within || in.fail("has %d %s; the %s is %d", n, unit, side, limit)
		}
	}
}

func (in *instance) size() (n int, unit string) {
	switch v := in.value.(type) {
	case string:
		in.spend(int64(len(v)/32), 0)
		return utf8.RuneCountInString(v), "characters"
	case []any:
		return len(v), "items"
	case map[string]any:
		return len(v), "properties"
	}
	return 0, ""
}

func pattern(k, _ source) rule {
	p := k.program(as[string](k))
	return on(func(in *instance, text string) bool {
		return in.matches(p, text) || in.fail("%.60q does not match the pattern %s", text, p)
	})
}

func uniqueItems(k, _ source) rule {
	if !as[bool](k) {
		return pass
	}
	return on(func(in *instance, items []any) bool {
		memory := 64 * int64(len(items))
		in.spend(int64(len(items)), memory)
		defer func() { in.memory -= memory }()
		seen := make(map[digest]int, len(items))
		for i, item := range items {
			d := in.digest(item)
			if first, ok := seen[d]; ok {
				return in.fail("items %d and %d are equal", first, i)
			}
			seen[d] = i
		}
		return true
	})
}

func items(k, parent source) rule {
	if _, isList := k.value.([]any); isList && k.draft < 2020 {
		return tuple(listOf(k, source.subschema), parent.optional("additionalItems"))
	}
	skipped := 0
	if prefix, ok := parent.get("prefixItems"); ok && k.draft >= 2020 {
		skipped = len(as[[]any](prefix))
	}
	return tuple(make([]*subschema, skipped), k.subschema())
}

// tuple checks the first items by their position, and the others against rest. It skips nil subschemas.
func tuple(first []*subschema, rest *subschema) rule {
	return on(func(in *instance, _ []any) bool {
		return in.each(func(key any) *subschema {
			if i := key.(int); i < len(first) {
				return first[i]
			}
			return rest
		})
	})
}

func contains(k, parent source) rule {
	s := k.subschema()
	least := 1
	most := math.MaxInt
	marks := k.draft >= 2020
	if limit, ok := parent.get("minContains"); ok && k.draft >= 2019 {
		least = limit.count()
	}
	if limit, ok := parent.get("maxContains"); ok && k.draft >= 2019 {
		most = limit.count()
	}
	return on(func(in *instance, items []any) bool {
		n := 0
		for i, item := range items {
			if in.try(func() bool { return in.has(i, item, s) }) {
				n++
				if marks {
					in.mark(i)
				}
			}
		}
		if n > most {
			return in.fail("%d items match contains; the maximum is %d", n, most)
		}
		return n >= least || in.fail("%d items match contains; the minimum is %d", n, least)
	})
}

func required(k, _ source) rule {
	names := listOf(k, as[string])
	return on(func(in *instance, members map[string]any) bool {
		ok := true
		for _, name := range names {
			in.spend(1+int64(len(name)/128), 0)
			if _, present := members[name]; !present {
				ok = in.fail("missing property '%s'", name)
			}
		}
		return ok
	})
}

func dependencies(k, parent source) rule {
	all := mapOf(k, func(s source) *subschema {
		if _, isList := s.value.([]any); isList {
			return &subschema{rules: []rule{required(s, parent)}}
		}
		return s.subschema()
	})
	names := slices.Sorted(maps.Keys(all))
	return on(func(in *instance, members map[string]any) bool {
		in.spend(int64(len(names)), 0)
		ok := true
		for _, name := range names {
			if _, present := members[name]; present {
				ok = in.satisfies(all[name]) && ok
			}
		}
		return ok
	})
}

func propertyNames(k, _ source) rule {
	s := k.subschema()
	return on(func(in *instance, members map[string]any) bool {
		ok := true
		for name := range members {
			ok = in.has(name, name, s) && ok
		}
		return ok
	})
}

func properties(k, parent source) rule {
	all := mapOf(k, source.subschema)
	parent.screen().properties = all
	declared := k.declared
	folded := map[string]*subschema{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		declared[name] = true
		folded[foldCase(name)] = all[name]
	}
	return on(func(in *instance, _ map[string]any) bool {
		return in.each(func(key any) *subschema {
			name := key.(string)
			if declared[name] {
				return all[name]
			}
			in.spend(int64(len(name)/8), 0)
			similar := folded[foldCase(name)]
			if in.ignoresCase {
				return similar
			}
			in.caseMatters = in.caseMatters || similar != nil
			return nil
		})
	})
}

// foldCase is the same for names that differ only in case.
func foldCase(name string) string {
	return strings.Map(func(c rune) rune { return unicode.ToLower(unicode.ToUpper(c)) }, name)
}

// programs compiles the names of an object, if the value is one.
func (s source) programs() (all []*program) {
	members, _ := s.value.(map[string]any)
	for _, text := range slices.Sorted(maps.Keys(members)) {
		all = append(all, s.program(text))
	}
	return all
}

func patternProperties(k, _ source) rule {
	all := mapOf(k, source.subschema)
	patterns := k.programs()
	return on(func(in *instance, _ map[string]any) bool {
		in.spend(int64(len(patterns)), 0)
		ok := true
		for _, p := range patterns {
			matching := func(key any) *subschema {
				if in.matches(p, key.(string)) {
					return all[p.String()]
				}
				return nil
			}
			ok = in.each(matching) && ok
		}
		return ok
	})
}

func additionalProperties(k, parent source) rule {
	byName, _ := parent.get("properties")
	byPattern, _ := parent.get("patternProperties")
	named, _ := byName.value.(map[string]any)
	s := k.subschema()
	patterns := byPattern.programs()
	return on(func(in *instance, _ map[string]any) bool {
		return in.each(func(key any) *subschema {
			name := key.(string)
			if named[name] != nil || slices.ContainsFunc(patterns, func(p *program) bool { return in.matches(p, name) }) {
				return nil
			}
			return s
		})
	})
}

func not(k, _ source) rule {
	s := k.subschema()
	return func(in *instance) bool { return !in.satisfies(s) || in.fail("matches the schema under not") }
}

func (s source) alternatives() []*subschema {
	all := listOf(s, source.subschema)
	s.require(len(all) > 0, "must not be empty")
	return all
}

func allOf(k, parent source) rule {
	all := k.alternatives()
	own := parent.screen()
	own.parts = append(own.parts, all...)
	return func(in *instance) bool {
		ok := true
		for _, s := range all {
			ok = in.satisfies(s) && ok
		}
		return ok
	}
}

func anyOf(k, _ source) rule {
	all := k.alternatives()
	return func(in *instance) bool {
		if in.tracking { // each match may evaluate other keys
			return in.alternatives(all, len(all)) > 0
		}
		return in.alternatives(all, 1) > 0
	}
}

func oneOf(k, _ source) rule {
	all := k.alternatives()
	return func(in *instance) bool {
		failures := len(in.failures)
		n := in.alternatives(all, len(all))
		if n > 1 {
			in.failures = in.failures[:failures]
			return in.fail("matches %d alternatives of oneOf, but may match only one", n)
		}
		return n == 1
	}
}

func conditional(k, parent source) rule {
	condition := k.subschema()
	then := parent.optional("then")
	otherwise := parent.optional("else")
	return func(in *instance) bool {
		if in.try(func() bool { return in.satisfies(condition) }) {
			return then == nil || in.satisfies(then)
		}
		return otherwise == nil || in.satisfies(otherwise)
	}
}

func unevaluated[T any](k, _ source) rule {
	s := k.subschema()
	k.unevaluated = true
	return on(func(in *instance, _ T) bool {
		seen := map[any]bool{}
		for _, key := range in.evaluated[in.own:] {
			name, _ := key.(string)
			in.spend(2+int64(len(name)/128), 0)
			seen[key] = true
		}
		return in.each(func(key any) *subschema {
			if seen[key] {
				return nil
			}
			return s
		})
	})
}
