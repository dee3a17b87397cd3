package schema

import (
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Parts of the formats' regular expressions.
const (
	number     = `(0|[1-9]\d*)`
	pointer    = `(/([^~/]|~[01])*)*`
	label      = `[a-zA-Z0-9]([a-zA-Z0-9-]*[a-zA-Z0-9])?`
	atom       = `[\w!#$%&'*+/=?^\x60{|}~-]+`
	prerelease = `(` + number + `|\d*[a-zA-Z-][a-zA-Z0-9-]*)`
	variable   = `[\w.%-]+(:[1-9]\d{0,3}|\*)?`
	timeUnits  = `T(\d+H(\d+M)?(\d+S)?|\d+M(\d+S)?|\d+S)`
	dateUnits  = `(\d+Y(\d+M)?(\d+D)?|\d+M(\d+D)?|\d+D)`
)

var (
	isDuration    = whole(`P(\d+W|` + timeUnits + `|` + dateUnits + `(` + timeUnits + `)?)`)
	isMailbox     = whole(atom + `(\.` + atom + `)*|"[^"\\]*"`)
	isLabel       = whole(label)
	looksLikeTime = whole(`\d\d:\d\d:\d\d(\.\d+)?([zZ]|[+-]([01]\d|2[0-3]):[0-5]\d)`)

	// formats has the formats that are asserted. Any other accepts every string.
	formats = map[string]func(string) bool{
		"date":                  isDate,
		"time":                  isTime,
		"date-time":             isDateTime,
		"duration":              isDuration,
		"period":                isPeriod,
		"hostname":              isHostname,
		"email":                 isEmail,
		"ipv4":                  isIPv4,
		"ipv6":                  isIPv6,
		"uri":                   isURI,
		"iri":                   isURI,
		"uri-reference":         isReference,
		"iri-reference":         isReference,
		"uri-template":          whole(`([^{}\x00-\x1f\x7f]|\{[+#./;?&=,!@|]?` + variable + `(,` + variable + `)*\})*`),
		"json-pointer":          whole(pointer),
		"relative-json-pointer": whole(number + `(#|` + pointer + `)`),
		"uuid":                  whole(`[[:xdigit:]]{8}(-[[:xdigit:]]{4}){4}[[:xdigit:]]{8}`),
		"semver":                whole(number + `(\.` + number + `){2}(-` + prerelease + `(\.` + prerelease + `)*)?(\+[a-zA-Z0-9-]+(\.[a-zA-Z0-9-]+)*)?`),
		"regex":                 isRegexp,
	}
)

func format(k, _ source) rule {
	name := as[string](k)
	valid := formats[name]
	if valid == nil {
		return pass
	}
	return on(func(in *instance, text string) bool {
		steps := 4 * int64(len(text))
		memory := 2 * int64(len(text))
		if name == "regex" {
			if len(text) > maxRegexp {
				return in.fail("has %d bytes; the limit is %d", len(text), maxRegexp)
			}
			steps = 50 * steps
			memory = 1024 * memory
		}
		in.spend(steps, memory)
		in.memory -= memory
		return valid(text) || in.fail("%.60q is not a valid %s", text, name)
	})
}

// whole compiles an expression on first use, so that no process pays for it at its start.
func whole(expression string) func(string) bool {
	re := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^(` + expression + `)$`) })
	return func(text string) bool { return re().MatchString(text) }
}

func isDate(text string) bool {
	if len(text) != len(time.DateOnly) { // an error would copy the text
		return false
	}
	_, err := time.Parse(time.DateOnly, text)
	return err == nil
}

func isTime(text string) bool {
	if !looksLikeTime(text) {
		return false
	}
	leap := text[6:8] == "60"
	if leap {
		text = text[:6] + "59" + text[8:]
	}
	t, err := time.Parse("15:04:05Z07:00", strings.ToUpper(text))
	return err == nil && (!leap || t.UTC().Format("15:04") == "23:59")
}

func isDateTime(text string) bool {
	i := strings.IndexAny(text, "Tt")
	return i > 0 && isDate(text[:i]) && isTime(text[i+1:])
}

func isPeriod(text string) bool {
	start, end, _ := strings.Cut(text, "/")
	if isDuration(start) {
		return isDateTime(end)
	}
	return isDateTime(start) && (isDateTime(end) || isDuration(end))
}

func isHostname(text string) bool {
	text = strings.TrimSuffix(text, ".")
	invalid := func(part string) bool { return len(part) > 63 || !isLabel(part) }
	return len(text) <= 253 && !slices.ContainsFunc(strings.Split(text, "."), invalid)
}

func isEmail(text string) bool {
	at := strings.LastIndexByte(text, '@')
	if at < 0 || at > 64 || len(text) > 254 {
		return false
	}
	domain := text[at+1:]
	valid := isHostname(domain)
	if literal, ok := strings.CutSuffix(domain, "]"); ok {
		v4, is4 := strings.CutPrefix(literal, "[")
		v6, is6 := strings.CutPrefix(literal, "[IPv6:")
		valid = is4 && isIPv4(v4)
		if is6 {
			valid = isIPv6(v6)
		}
	}
	return valid && isMailbox(text[:at])
}

func isIPv4(text string) bool {
	ip, _ := netip.ParseAddr(text) // zero after an error
	return ip.Is4()
}

func isIPv6(text string) bool {
	ip, _ := netip.ParseAddr(text) // zero after an error
	return ip.Is6() && ip.Zone() == ""
}

func isURI(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.IsAbs()
}

func isReference(text string) bool {
	_, err := url.Parse(text)
	return err == nil && !strings.Contains(text, `\`)
}

func isRegexp(text string) bool {
	_, err := parseRegexp(text)
	return err == nil
}
