package pattern

import (
	"encoding/json"
	"math/big"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// naive is a reference matcher that follows the package documentation literally. It
// shares no code with the real matcher and does not validate patterns.
func naive(pattern, event []byte) bool {
	p, okP := decode(pattern).(map[string]any)
	e, okE := decode(event).(map[string]any)
	return okP && okE && naiveObject(p, e)
}

func decode(data []byte) any {
	dec := json.NewDecoder(strings.NewReader(string(data)))
	dec.UseNumber()
	var v any
	if dec.Decode(&v) != nil {
		return nil
	}
	return v
}

func naiveObject(p, event map[string]any) bool {
	for name, want := range p {
		if name == "$or" {
			one := false
			for _, alternative := range want.([]any) {
				one = one || naiveObject(alternative.(map[string]any), event)
			}
			if !one {
				return false
			}
			continue
		}
		have, there := event[name]
		if sub, ok := want.(map[string]any); ok {
			if !there && !naiveObject(sub, nil) || there && !naiveNested(sub, have) {
				return false
			}
			continue
		}
		if !naiveField(want.([]any), scalars(have, there)) {
			return false
		}
	}
	return true
}

func naiveNested(p map[string]any, have any) bool {
	switch have := have.(type) {
	case map[string]any:
		return naiveObject(p, have)
	case []any:
		if len(have) == 0 {
			return naiveObject(p, nil)
		}
		matching := 0
		for _, h := range have {
			if naiveNested(p, h) {
				matching++
			}
		}
		return matching == len(have) || matching > 0 && !demandsOnlyAbsence(p)
	}
	return naiveObject(p, nil)
}

func demandsOnlyAbsence(p any) bool {
	switch p := p.(type) {
	case map[string]any:
		if exists, ok := p["exists"]; ok && exists == false {
			return true
		}
		for _, v := range p {
			if !demandsOnlyAbsence(v) {
				return false
			}
		}
		return true
	case []any:
		for _, v := range p {
			if !demandsOnlyAbsence(v) {
				return false
			}
		}
		return true
	}
	return false
}

func scalars(v any, there bool) []any {
	switch v := v.(type) {
	case map[string]any:
		return nil
	case []any:
		var all []any
		for _, e := range v {
			all = append(all, scalars(e, true)...)
		}
		return all
	}
	if !there {
		return nil
	}
	return []any{v}
}

func naiveField(want, have []any) bool {
	for _, w := range want {
		if c, ok := w.(map[string]any); ok && c["exists"] == false && len(have) == 0 {
			return true
		}
		for _, h := range have {
			if naiveValue(w, h) {
				return true
			}
		}
	}
	return false
}

func naiveValue(want, have any) bool {
	c, ok := want.(map[string]any)
	if !ok {
		a, number := want.(json.Number)
		b, _ := have.(json.Number)
		if number && b != "" {
			return rational(a).Cmp(rational(b)) == 0
		}
		return want == have
	}
	s, text := have.(string)
	for op, arg := range c {
		switch op {
		case "exists":
			return arg == true
		case "anything-but":
			if inner, ok := arg.(map[string]any); ok {
				for op, arg := range inner {
					for _, a := range asList(arg) {
						if naiveValue(map[string]any{op: a}, have) {
							return false
						}
					}
				}
				return true
			}
			for _, a := range asList(arg) {
				if naiveValue(a, have) {
					return false
				}
			}
			return true
		case "numeric":
			n, ok := have.(json.Number)
			return ok && naiveCompare(arg.([]any), rational(n))
		}
		if !text {
			return false
		}
		return naiveText(op, arg, s)
	}
	return false
}

func naiveText(op string, arg any, s string) bool {
	if inner, ok := arg.(map[string]any); ok {
		arg = inner["equals-ignore-case"]
		op = "(?i)" + op
	}
	a := arg.(string)
	switch op {
	case "prefix":
		return strings.HasPrefix(s, a)
	case "suffix":
		return strings.HasSuffix(s, a)
	case "equals-ignore-case":
		return strings.EqualFold(s, a)
	case "(?i)prefix":
		return matches("(?i)^"+regexp.QuoteMeta(a), s)
	case "(?i)suffix":
		return matches("(?i)"+regexp.QuoteMeta(a)+"$", s)
	case "wildcard":
		// Replace escapes first, so that any remaining * is a wildcard.
		re := regexp.QuoteMeta(strings.NewReplacer(`\\`, "\x01", `\*`, "\x02", "*", "\x03").Replace(a))
		re = strings.NewReplacer("\x01", `\\`, "\x02", `\*`, "\x03", ".*").Replace(re)
		return matches("^"+re+"$", s)
	case "cidr":
		addr, err := netip.ParseAddr(s)
		return err == nil && netip.MustParsePrefix(a).Contains(addr.Unmap())
	}
	return false
}

func matches(re, s string) bool { return regexp.MustCompile("(?s)" + re).MatchString(s) }

func rational(n json.Number) *big.Rat {
	r, ok := new(big.Rat).SetString(n.String())
	if !ok {
		panic("not a number: " + n.String())
	}
	return r
}

func naiveCompare(terms []any, n *big.Rat) bool {
	for i := 0; i < len(terms); i += 2 {
		order := n.Cmp(rational(terms[i+1].(json.Number)))
		if !slices.Contains(map[int][]string{-1: {"<", "<="}, 0: {"=", "<=", ">="}, 1: {">", ">="}}[order], terms[i].(string)) {
			return false
		}
	}
	return true
}

func asList(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}
