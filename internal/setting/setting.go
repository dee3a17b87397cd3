// Package setting declares user-facing settings. One declaration gives a setting its
// YAML key, flag, JSON field, default, validation, schema and help text.
//
// A Setting points to the variable that holds its value. The zero value means "not set".
package setting

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/clock"
)

// Limits that apply to every setting of a type. Every node keeps settings in memory.
const (
	maxText     = 1024
	maxDocument = 64 << 10
	maxItems    = 64
)

// MinNumber is the least value of a *float64 setting, which needs a Max. As a rate, it is about one a day.
const MinNumber = 0.00001

// Setting declares one setting and binds it to a variable.
type Setting struct {
	// Name is the YAML key, in camel case. The other spellings derive from it. With a dot, as in
	// perGroup.rate, it names a key of a nested mapping.
	Name string
	// Help is a lower-case phrase without a full stop.
	Help string
	// Value is a *string, *bool, *uint32, *float64, *[]string, *map[string]string, *Millis, *Bytes,
	// *JSON or Text. Use **uint32 or **bool when 0 or false differs from "not set".
	Value any
	// Default is written as on the command line.
	Default string
	// Min and Max bound a number in its own unit. For text, Max is the length in bytes.
	// For a map, it is the total length of names and values.
	Min, Max uint64
	// Choices lists the allowed values of a string or of a list's items.
	Choices []string
	// Validate is an extra check of a string, a JSON document or each name in a map.
	Validate func(string) error
	// Keywords are added to the JSON Schema. They describe what Validate accepts.
	Keywords Schema
	// FromFile lets a flag take its value from a file, written @FILE. JSON always can.
	FromFile bool
	// NoFlag and NoFile keep a setting off the command line or out of covey.yaml.
	NoFlag, NoFile bool
}

// Millis is a duration in milliseconds. Users write it with a unit, except in JSON.
type Millis uint64

// Units for the bounds of a Millis setting.
const (
	Second = 1000
	Minute = 60 * Second
	Hour   = 60 * Minute
	Day    = 24 * Hour
)

// String omits units that are zero: 24h, not 24h0m0s. Several whole days are written as 7d.
func (m Millis) String() string {
	if m > Day && m%Day == 0 {
		return strconv.FormatUint(uint64(m/Day), 10) + "d"
	}
	text := (time.Duration(m) * time.Millisecond).String()
	for _, end := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, end) {
			text = text[:len(text)-2]
		}
	}
	return text
}

// Bytes is a size. Users may write it with a unit, except in JSON.
type Bytes uint64

// String uses the largest unit that represents b exactly.
func (b Bytes) String() string {
	unit := ""
	for _, next := range []string{"KiB", "MiB", "GiB"} {
		if b > 0 && b%1024 == 0 {
			b = b / 1024
			unit = next
		}
	}
	return strconv.FormatUint(uint64(b), 10) + unit
}

// Rounded formats a size for people, with one decimal at most: 1.5 MiB.
func Rounded[T ~int | ~int64 | ~uint64](bytes T) string {
	value := float64(bytes)
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for value >= 1024 && len(units) > 1 {
		value = value / 1024
		units = units[1:]
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + " " + units[0]
}

// JSON is a JSON document, stored without white space.
type JSON string

// Text is a value that users write as a string but that is stored in another form.
type Text struct {
	Get func() string
	Set func(string) error
}

// Flag returns the name of the command-line flag, such as min-backoff.
func (s Setting) Flag() string { return s.words('-') }

// words returns the words of the name in lower case, with a separator between them.
func (s Setting) words(separator byte) string {
	out := make([]byte, 0, 64)
	for i := range len(s.Name) {
		switch c := s.Name[i]; {
		case c == '.' || c == '-':
			out = append(out, separator)
		case 'A' <= c && c <= 'Z':
			if i > 0 && 'a' <= s.Name[i-1] && s.Name[i-1] <= 'z' {
				out = append(out, separator)
			}
			out = append(out, c+'a'-'A')
		default:
			out = append(out, c)
		}
	}
	return string(out)
}

// Field returns the name of the JSON field, such as min_backoff_ms.
func (s Setting) Field() string {
	name := s.words('_')
	switch s.Value.(type) {
	case *Millis:
		return name + "_ms"
	case *Bytes:
		return name + "_bytes"
	}
	return name
}

// Type names the type of the value for help texts.
func (s Setting) Type() string {
	switch s.Value.(type) {
	case *bool, **bool:
		return "bool"
	case *uint32, **uint32:
		return "int"
	case *float64:
		return "number"
	case *Millis:
		return "duration"
	case *Bytes:
		return "size"
	case *[]string:
		return "list"
	case *map[string]string:
		return "map"
	case *JSON:
		return "json"
	}
	return "string"
}

// Get returns the current value.
func (s Setting) Get() any {
	if t, ok := s.Value.(Text); ok {
		return t.Get()
	}
	return reflect.ValueOf(s.Value).Elem().Interface()
}

// IsSet reports whether the value differs from its type's zero value.
func (s Setting) IsSet() bool { return !reflect.ValueOf(s.Get()).IsZero() }

// Set parses text as it is written on the command line. It adds to lists and maps.
func (s Setting) Set(text string) (err error) {
	switch v := s.Value.(type) {
	case Text:
		err = v.Set(text)
	case *string:
		*v = text
	case *bool:
		if *v, err = strconv.ParseBool(text); err != nil {
			return errors.New("must be true or false")
		}
	case **bool:
		*v = new(bool)
		return Setting{Value: *v}.Set(text)
	case *uint32:
		*v, err = parseCount(text)
	case **uint32:
		*v = new(uint32)
		**v, err = parseCount(text)
	case *float64:
		if *v, err = strconv.ParseFloat(text, 64); err != nil {
			return errors.New("must be a number, such as 5 or 0.5")
		}
	case *Millis:
		*v, err = parseMillis(text)
	case *Bytes:
		*v, err = ParseBytes(text)
	case *[]string:
		*v = append(*v, strings.Split(text, ",")...)
	case *map[string]string:
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return errors.New("must be NAME=VALUE") // The text may be a secret.
		}
		if *v == nil {
			*v = map[string]string{}
		}
		(*v)[name] = value
	case *JSON:
		var compact bytes.Buffer
		if err := json.Compact(&compact, []byte(text)); err != nil {
			return fmt.Errorf("invalid JSON: %w", err)
		}
		*v = JSON(compact.String())
	}
	return err
}

func parseCount(text string) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0, errors.New("must be a non-negative integer")
	}
	return uint32(n), nil
}

func parseMillis(text string) (Millis, error) {
	d, err := clock.ParseDuration(text)
	if err != nil {
		return 0, err
	}
	if d%time.Millisecond != 0 {
		return 0, fmt.Errorf("%q is not a whole number of milliseconds", text)
	}
	return Millis(d.Milliseconds()), nil
}

// SizeSyntax matches what [ParseBytes] accepts. JSON Schemas use it too.
const SizeSyntax = `^(?:([0-9]+) *[bB]?|([0-9]*\.?[0-9]+) *([kKmMgGtT])[iI]?[bB]?)$`

var sizeSyntax = regexp.MustCompile(SizeSyntax)

// ParseBytes parses every size that a user writes or Covey prints: "256MiB", "256M", "1.5 GiB" or a number of
// bytes. Units are powers of 1024, with or without the "i". A fraction of a byte is rounded up.
func ParseBytes(text string) (Bytes, error) {
	const largest = 1 << 62
	if match := sizeSyntax.FindStringSubmatch(text); match != nil {
		n, _ := strconv.ParseFloat(match[1]+match[2], 64) // too many digits give infinity
		shift := map[string]int{"K": 10, "M": 20, "G": 30, "T": 40}[strings.ToUpper(match[3])]
		if n = math.Ceil(math.Ldexp(n, shift)); n <= largest {
			return Bytes(n), nil
		}
	}
	return 0, fmt.Errorf("%q is not a size such as 256MiB", text)
}

// Check validates the current value. A setting that is not set is valid.
func (s Setting) Check() error {
	if !s.IsSet() {
		return nil
	}
	switch v := s.Get().(type) {
	case uint32:
		return checkRange(s, v)
	case *uint32:
		return checkRange(s, *v)
	case float64:
		if !(v >= MinNumber && v <= float64(s.Max)) { // also for NaN
			return fmt.Errorf("must be between %.5f and %d, not %v", MinNumber, s.Max, v)
		}
	case Millis:
		return checkRange(s, v)
	case Bytes:
		return checkRange(s, v)
	case string:
		return s.checkTexts(maxText, v)
	case JSON:
		return s.checkTexts(maxDocument, string(v))
	case []string:
		if len(v) > maxItems {
			return fmt.Errorf("has %d items; the limit is %d", len(v), maxItems)
		}
		return s.checkTexts(maxText, v...)
	case map[string]string:
		var total uint64
		for name, value := range v {
			total += uint64(len(name) + len(value))
		}
		if s.Max > 0 && total > s.Max {
			return fmt.Errorf("has %d bytes; the limit is %d", total, s.Max)
		}
		return s.checkTexts(maxText, slices.Sorted(maps.Keys(v))...)
	}
	return nil
}

func checkRange[T ~uint32 | ~uint64](s Setting, n T) error {
	switch {
	case uint64(n) < s.Min:
		return fmt.Errorf("must be at least %v, not %v", T(s.Min), n)
	case s.Max > 0 && uint64(n) > s.Max:
		return fmt.Errorf("must be at most %v, not %v", T(s.Max), n)
	}
	return nil
}

func (s Setting) checkTexts(limit uint64, texts ...string) error {
	limit = cmp.Or(s.Max, limit)
	for _, text := range texts {
		switch {
		case uint64(len(text)) > limit:
			return fmt.Errorf("has %d bytes; the limit is %d", len(text), limit)
		case s.Choices != nil && !slices.Contains(s.Choices, text):
			return fmt.Errorf("unknown value %q%s", text, Suggest(text, s.Choices))
		case s.Validate != nil:
			if err := s.Validate(text); err != nil {
				return err
			}
		}
	}
	return nil
}
