package host

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/plugins/frame"
)

// settings holds an app's variables and its host.json. As in .NET, names ignore case, and "__" in one stands for ":".
type settings map[string]string

// hostSection precedes the keys of host.json, so a variable can override each.
const hostSection = "azurefunctionsjobhost:"

func readSettings(code string, env frame.Attributes) (settings, error) {
	var file map[string]any
	if err := readJSON(filepath.Join(code, "host.json"), &file); err != nil {
		return nil, err
	}
	s := settings{}
	s.flatten(hostSection, file)
	for _, a := range env {
		s[settingName(a.Name)] = a.Value
	}
	return s, nil
}

func settingName(name string) string { return strings.ReplaceAll(strings.ToLower(name), "__", ":") }

func (s settings) flatten(prefix string, values map[string]any) {
	for name, value := range values {
		if inner, ok := value.(map[string]any); ok {
			s.flatten(prefix+name+":", inner)
		} else if value != nil {
			s[settingName(prefix+name)] = textOf(value)
		}
	}
}

func (s settings) get(name string) string { return s[settingName(name)] }

// host returns a value of host.json, such as "extensions:http:routePrefix".
func (s settings) host(path string) string { return s.get(hostSection + path) }

// count returns the first of some values of host.json that is a positive number, or 0.
func (s settings) count(paths ...string) int {
	for _, path := range paths {
		if n, _ := strconv.Atoi(s.host(path)); n > 0 {
			return n
		}
	}
	return 0
}

func (s settings) routePrefix() string {
	if prefix, stated := s[hostSection+"extensions:http:routeprefix"]; stated {
		return prefix
	}
	return "api"
}

// logLevel returns the lowest level that the functions' loggers write.
func (s settings) logLevel() string {
	return strings.ToLower(cmp.Or(s.host("logging:logLevel:Function"), s.host("logging:logLevel:default"), "information"))
}

// expand replaces each %NAME% in a binding's value, and returns those names.
func (s settings) expand(text string) (expanded string, names []string) {
	parts := strings.Split(text, "%")
	for i := 1; i < len(parts); i += 2 {
		value := s[settingName(parts[i])]
		if i == len(parts)-1 { // it has no closing sign
			value = "%" + parts[i]
		} else {
			names = append(names, parts[i])
		}
		parts[i] = value
	}
	return strings.Join(parts, ""), names
}

// parseTimeSpan reads .NET's [DAYS.]HH:MM:SS[.FRACTION]. It returns 0 for any other text.
func parseTimeSpan(text string) time.Duration {
	fields := strings.Split(text, ":")
	if len(fields) != 3 {
		return 0
	}
	days, hours, hasDays := strings.Cut(fields[0], ".")
	if !hasDays {
		days, hours = "0", days
	}
	whole, _ := strconv.Atoi(days)
	rest, _ := time.ParseDuration(hours + "h" + fields[1] + "m" + fields[2] + "s")
	return max(time.Duration(whole)*24*time.Hour+rest, 0)
}

// readFunctionFiles returns the functions of the older models, which have a folder with a function.json each.
func readFunctionFiles(code string) (all []declaration, _ error) {
	folders, err := os.ReadDir(code)
	if err != nil {
		return nil, err
	}
	for _, folder := range folders {
		path := filepath.Join(code, folder.Name(), "function.json")
		if _, err := os.Stat(path); err != nil {
			continue
		}
		var d declaration
		if err := readJSON(path, &d); err != nil {
			return nil, err
		}
		d.Name = folder.Name()
		if !d.Excluded {
			all = append(all, d)
		}
	}
	return all, nil
}

// readJSON also accepts what Azure does: a byte order mark, comments and trailing commas.
func readJSON(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, _ = textfile.Decode(text) // a deployed app must start, and Azure ignores invalid bytes too
	if !json.Valid(text) {
		const quoted = `("(?:[^"\\]|\\.)*")`
		text = regexp.MustCompile(quoted+`|//.*|/\*(?s:.*?)\*/`).ReplaceAll(text, []byte("$1"))
		text = regexp.MustCompile(quoted+`|,(\s*[]}])`).ReplaceAll(text, []byte("$1$2"))
	}
	if err := decode(text, into); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}
