package host

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// route is a template of ASP.NET, such as api/orders/{id:int}/{part?}.
type route struct {
	segments []segment
	// shape is the same for two routes that match the same paths, whatever they call their parameters.
	shape string
}

type segment struct {
	// A segment is a literal, one parameter, or a mixture that has a pattern.
	literal    string
	parameters []parameter
	mixture    pattern
}

type parameter struct {
	name, fallback string
	optional, rest bool
	constraints    []func(string) bool
}

// readRoute parses the route of a function's trigger.
func (f *Function) readRoute(t *Binding, s settings) {
	expanded, _ := f.expand(s, "route", t.Route)
	t.Route = "/" + strings.Trim(strings.Trim(s.routePrefix(), "/")+"/"+strings.TrimLeft(t.Route, "/"), "/")
	var err error
	if f.route, err = parseRoute(s.routePrefix() + "/" + expanded); err != nil {
		f.refuse("", "its route %s %v", t.Route, err)
		t.Route = "" // it matches nothing
	}
}

func parseRoute(template string) (r route, err error) {
	groups := [][]Part{nil}
	for _, part := range Parts(template) {
		pieces := []string{part.Text}
		if !part.Expression {
			pieces = strings.Split(part.Text, "/")
		}
		for i, piece := range pieces {
			if i > 0 {
				groups = append(groups, nil)
			}
			if piece != "" {
				groups[len(groups)-1] = append(groups[len(groups)-1], Part{piece, part.Expression})
			}
		}
	}
	groups = slices.DeleteFunc(groups, func(parts []Part) bool { return parts == nil })
	for i, parts := range groups {
		var s segment
		r.shape += "/"
		for _, part := range parts {
			if !part.Expression {
				s.literal = part.Text
				r.shape += strings.ToLower(part.Text)
				continue
			}
			p, err := parseParameter(part.Text)
			if err != nil {
				return r, err
			} else if p.rest && (i < len(groups)-1 || len(parts) > 1) {
				return r, fmt.Errorf("has text beside or after {%s}", part.Text)
			}
			s.parameters = append(s.parameters, p)
			r.shape += "{" + strings.Replace(part.Text, p.name, "", 1) + "}"
		}
		if len(parts) > 1 {
			s.mixture = newPattern("i", parts)
		}
		r.segments = append(r.segments, s)
	}
	return r, nil
}

// parseParameter reads [*]NAME[:CONSTRAINT[(ARGUMENTS)]]...[=DEFAULT or ?].
func parseParameter(text string) (p parameter, _ error) {
	p.rest = strings.HasPrefix(text, "*")
	text, p.optional = strings.CutSuffix(strings.TrimLeft(text, "*"), "?")
	end := strings.IndexAny(text+":", ":=")
	p.name, text = text[:end], text[end:]
	for strings.HasPrefix(text, ":") {
		end = strings.IndexAny(text[1:]+":", ":=(") + 1
		name, arguments := text[1:end], ""
		text = text[end:]
		if strings.HasPrefix(text, "(") {
			closing := regexp.MustCompile(`\)(:[a-zA-Z]+([(:=]|$)|=|$)`).FindStringIndex(text)
			if closing == nil {
				return p, fmt.Errorf("lacks a parenthesis after %s", name)
			}
			arguments, text = text[1:closing[0]], text[closing[0]+1:]
		}
		check, err := constraint(strings.ToLower(name), arguments)
		if err != nil {
			return p, err
		}
		p.constraints = append(p.constraints, check)
	}
	p.fallback = strings.TrimPrefix(text, "=")
	p.optional = p.optional || p.rest || text != ""
	return p, nil
}

// constraint is one switch over those of ASP.NET.
func constraint(name, arguments string) (func(string) bool, error) {
	first, second, _ := strings.Cut(arguments, ",")
	low, lowErr := strconv.ParseInt(strings.TrimSpace(first), 10, 64)
	high, highErr := strconv.ParseInt(strings.TrimSpace(cmp.Or(second, first)), 10, 64)
	if strings.HasPrefix(name, "min") {
		high = math.MaxInt64
	} else if strings.HasPrefix(name, "max") {
		low = math.MinInt64
	}
	expression := ""
	switch name {
	case "int":
		return integerIn(math.MinInt32, math.MaxInt32), nil
	case "long":
		return integerIn(math.MinInt64, math.MaxInt64), nil
	case "min", "max", "range":
		return integerIn(low, high), cmp.Or(lowErr, highErr)
	case "minlength", "maxlength", "length":
		return func(s string) bool { n := int64(utf8.RuneCountInString(s)); return low <= n && n <= high }, cmp.Or(lowErr, highErr)
	case "datetime":
		return isDate, nil
	case "alpha":
		expression = `^[a-z]*$`
	case "bool":
		expression = `^(true|false)$`
	case "decimal", "double", "float":
		expression = `^[-+]?(\d[\d,]*\.?\d*|\.\d+)(e[-+]?\d+)?$`
	case "guid":
		expression = `^[{(]?[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}[})]?$`
	case "required":
		expression = `.`
	case "regex":
		expression = arguments
	default:
		return nil, fmt.Errorf("has the unknown constraint %q", name)
	}
	compiled, err := regexp.Compile("(?i)" + expression)
	if err != nil {
		return nil, fmt.Errorf("has an expression that is not in the syntax of RE2: %w", err)
	}
	return compiled.MatchString, nil
}

func integerIn(low, high int64) func(string) bool {
	return func(s string) bool {
		n, err := strconv.ParseInt(s, 10, 64)
		return err == nil && low <= n && n <= high
	}
}

func isDate(s string) bool {
	return slices.ContainsFunc([]string{time.DateOnly, time.DateTime, time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", "01-02-2006"}, func(layout string) bool {
		_, err := time.Parse(layout, s)
		return err == nil
	})
}

// splitPath returns the decoded segments of a path. As in Azure, an encoded slash stays encoded. It
// refuses a path with dot segments or empty ones, which a proxy in front may have read differently.
func splitPath(escaped string) (segments []string, ok bool) {
	escaped = strings.TrimSuffix(strings.TrimPrefix(escaped, "/"), "/")
	if escaped == "" {
		return nil, true
	}
	for text := range strings.SplitSeq(escaped, "/") {
		decoded, err := url.PathUnescape(text)
		if err != nil || slices.Contains([]string{"", ".", ".."}, decoded) {
			return nil, false
		}
		segments = append(segments, strings.ReplaceAll(decoded, "/", "%2F"))
	}
	return segments, true
}

// match returns the parameters of a path that the route matches.
func (r route) match(path []string) (values map[string]string, ok bool) {
	accept := func(p parameter, value string) bool {
		if values == nil {
			values = map[string]string{}
		}
		values[p.name] = value
		return !slices.ContainsFunc(p.constraints, func(allows func(string) bool) bool { return !allows(value) })
	}
	for _, s := range r.segments {
		switch {
		case len(path) == 0 && s.literal != "":
			ok = false
		case len(path) == 0:
			p := s.parameters[0]
			ok = p.optional && (p.fallback == "" || accept(p, p.fallback))
		case s.parameters == nil:
			ok = strings.EqualFold(s.literal, path[0])
		case s.mixture.Regexp != nil:
			found := s.mixture.FindStringSubmatch(path[0])
			ok = found != nil
			for i, p := range s.parameters {
				ok = ok && accept(p, found[i+1])
			}
		case s.parameters[0].rest:
			ok = accept(s.parameters[0], strings.Join(path, "/"))
			path = nil
		default:
			ok = accept(s.parameters[0], path[0])
		}
		if !ok {
			return nil, false
		}
		path = path[min(1, len(path)):]
	}
	return values, len(path) == 0
}

// rank orders the segments that may match the same text. The most specific comes first.
func (s segment) rank() int {
	switch {
	case s.parameters == nil:
		return 0
	case s.parameters[0].rest && s.parameters[0].constraints == nil:
		return 4
	case s.parameters[0].rest:
		return 3
	case s.literal == "" && s.parameters[0].constraints == nil:
		return 2
	}
	return 1
}

// routesOf returns the functions for HTTP, with the most specific route first. One that is disabled or cannot run
// keeps its route, so that its requests do not fall through to another.
func routesOf(app *App) (all []*Function) {
	for _, f := range app.Functions {
		if t := f.Trigger(); t.Service == HTTP && t.Route != "" {
			all = append(all, f)
		}
	}
	unusable := func(f *Function) int {
		if f.Disabled {
			return 1
		}
		return len(f.Problems)
	}
	slices.SortStableFunc(all, func(a, b *Function) int {
		return cmp.Or(slices.CompareFunc(a.route.segments, b.route.segments, func(a, b segment) int { return a.rank() - b.rank() }), unusable(a)-unusable(b))
	})
	return all
}

// find returns the function for a request, or nil.
func find(routes []*Function, method, escapedPath string) (*Function, map[string]string) {
	path, ok := splitPath(escapedPath)
	if !ok {
		return nil, nil
	}
	for _, f := range routes {
		if methods := f.Trigger().Methods; methods != nil && !slices.Contains(methods, method) {
			continue
		}
		if values, ok := f.route.match(path); ok {
			return f, values
		}
	}
	return nil, nil
}

func shareMethod(a, b []string) bool {
	return a == nil || b == nil || slices.ContainsFunc(a, func(method string) bool { return slices.Contains(b, method) })
}
