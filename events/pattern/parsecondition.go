package pattern

import (
	"encoding/json"
	"fmt"
	"math"
	"net/netip"
	"strings"
)

const conditions = "prefix, suffix, equals-ignore-case, wildcard, numeric, cidr, exists, anything-but"

// parseEntry parses one entry of a field's list. It returns nil for {"exists": false},
// which matches no value.
func parseEntry(path string, entry any) (condition, error) {
	switch v := entry.(type) {
	case nil:
		return equalLiteral("null"), nil
	case bool:
		return equalLiteral(fmt.Sprint(v)), nil
	case string:
		return equalText(v), nil
	case json.Number:
		return parseEqual(path, v)
	case []member:
		if len(v) == 1 {
			return parseCondition(path, v[0])
		}
		return nil, errorAt(path, "must have exactly one of %s", conditions)
	}
	return nil, errorAt(path, "must be a string, a number, true, false, null, or an object with one of %s", conditions)
}

func parseEqual(path string, n json.Number) (condition, error) {
	f, err := n.Float64()
	if err != nil {
		return nil, errorAt(path, "%s is out of range", n)
	}
	return equalNumber{text: n.String(), value: f}, nil
}

func parseCondition(path string, m member) (condition, error) {
	path = join(path, m.name)
	switch m.name {
	case "exists":
		switch m.value {
		case true:
			return exists{}, nil
		case false:
			return nil, nil
		}
		return nil, errorAt(path, "must be true or false")
	case "numeric":
		return parseNumeric(path, m.value)
	case "cidr":
		s, _ := m.value.(string)
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, errorAt(path, `must be a network, such as "10.0.0.0/24" or "2001:db8::/32"`)
		}
		return network(p.Masked()), nil
	case "anything-but":
		return parseAnythingBut(path, m.value)
	}
	return parseText(path, m)
}

// parseText parses a string condition.
func parseText(path string, m member) (condition, error) {
	if inner, ok := m.value.([]member); ok && (m.name == "prefix" || m.name == "suffix") {
		if len(inner) != 1 || inner[0].name != "equals-ignore-case" {
			return nil, errorAt(path, `must be a string, or {"equals-ignore-case": "…"}`)
		}
		s, ok := inner[0].value.(string)
		switch {
		case !ok:
			return nil, errorAt(join(path, "equals-ignore-case"), "must be a string")
		case m.name == "prefix":
			return foldPrefix(fold(s)), nil
		}
		return foldSuffix(fold(s)), nil
	}
	s, ok := m.value.(string)
	switch m.name {
	case "prefix", "suffix", "equals-ignore-case", "wildcard":
		if !ok {
			return nil, errorAt(path, "must be a string")
		}
	default:
		return nil, errorAt(path, "is not a condition; use one of %s", conditions)
	}
	switch m.name {
	case "prefix":
		return prefix(s), nil
	case "suffix":
		return suffix(s), nil
	case "equals-ignore-case":
		return foldEqual(fold(s)), nil
	}
	return parseWildcard(path, s)
}

func parseWildcard(path, s string) (condition, error) {
	parts := wildcard{}
	part := strings.Builder{}
	star := false
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '*' && star:
			return nil, errorAt(path, "has two asterisks in a row; one matches any text")
		case s[i] == '*':
			parts = append(parts, part.String())
			part.Reset()
			star = true
			continue
		case s[i] == '\\':
			i++
			if i == len(s) || s[i] != '*' && s[i] != '\\' {
				return nil, errorAt(path, `has a backslash that is not part of \* or \\`)
			}
		}
		star = false
		part.WriteByte(s[i])
	}
	return append(parts, part.String()), nil
}

func parseNumeric(path string, v any) (condition, error) {
	const usage = `must be one or two comparisons, such as [">", 0, "<=", 5], with =, <, <=, > or >=`
	list, _ := v.([]any)
	if len(list) != 2 && len(list) != 4 {
		return nil, errorAt(path, usage)
	}
	r := between{low: math.Inf(-1), high: math.Inf(1)}
	for i := 0; i < len(list); i += 2 {
		op, _ := list[i].(string)
		number, _ := list[i+1].(json.Number)
		n, err := number.Float64()
		if err != nil {
			return nil, errorAt(path, usage)
		}
		switch {
		case op == "=" && len(list) == 2:
			return parseEqual(path, number)
		case (op == ">" || op == ">=") && math.IsInf(r.low, 0):
			r.low = n
			r.openLow = op == ">"
		case (op == "<" || op == "<=") && math.IsInf(r.high, 0):
			r.high = n
			r.openHigh = op == "<"
		default:
			return nil, errorAt(path, usage)
		}
	}
	open := r.openLow || r.openHigh
	if r.low > r.high || r.low == r.high && open {
		return nil, errorAt(path, "matches no number")
	}
	return r, nil
}

func parseAnythingBut(path string, v any) (condition, error) {
	const usage = `must be a string, a number, a list of either, or an object with one of prefix, suffix, equals-ignore-case, wildcard`
	if inner, ok := v.([]member); ok {
		if len(inner) == 1 {
			switch inner[0].name {
			case "prefix", "suffix", "equals-ignore-case", "wildcard":
				return parseNone(join(path, inner[0].name), inner[0])
			}
		}
		return nil, errorAt(path, usage)
	}
	var not anythingBut
	texts := 0
	list := listOf(v)
	for _, v := range list {
		switch v := v.(type) {
		case string:
			texts++
			not = append(not, equalText(v))
		case json.Number:
			c, err := parseEqual(path, v)
			if err != nil {
				return nil, err
			}
			not = append(not, c)
		default:
			return nil, errorAt(path, usage)
		}
	}
	if len(not) == 0 || texts != 0 && texts != len(list) {
		return nil, errorAt(path, usage)
	}
	return not, nil
}

// parseNone parses a string condition nested in anything-but. The operand is a string
// or a list of strings.
func parseNone(path string, m member) (condition, error) {
	var not anythingBut
	for _, v := range listOf(m.value) {
		s, ok := v.(string)
		affix := m.name == "prefix" || m.name == "suffix"
		if !ok || s == "" && affix {
			return nil, errorAt(path, "must be a non-empty string or a list of them")
		}
		c, err := parseText(path, member{m.name, s})
		if err != nil {
			return nil, err
		}
		not = append(not, c)
	}
	if len(not) == 0 {
		return nil, errorAt(path, "is an empty list")
	}
	return not, nil
}

func listOf(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}
