package cloudformation

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The comments at the top of the file.
const (
	advice       = "# Written by `covey import`. Repeat it after each build; it keeps only your edits under profiles.\n"
	recordPrefix = "# import: "
)

// record is what the file remembers of its import.
type record struct {
	Templates  []string          `json:"templates"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Skip       []string          `json:"skip,omitempty"`
	// Origins says where the parameters came from that had neither their default nor a value in Parameters.
	Origins map[string]string `json:"origins,omitempty"`
	// Sum covers the file without this record and the profiles.
	Sum string `json:"sum"`
}

// Previous is a covey.yaml that an import would replace.
type Previous struct {
	// Templates, Parameters and Skip are the input of the import that wrote it, without NoEcho parameters.
	record
	App string
	// Edited means that a person has written or changed more than its profiles.
	Edited bool

	profiles string
}

// profilesBlock matches the key profiles with the comments above it, and all up to the next key.
var profilesBlock = regexp.MustCompile(`(?m)(^#.*\n)*^["']?profiles["']?[ \t]*:.*\n(([ \t#}].*)?\r?\n)*`)

// ReadPrevious examines a covey.yaml, which need not be valid.
func ReadPrevious(text string) *Previous {
	p := new(Previous)
	var top struct{ App string }
	_ = yaml.Unmarshal([]byte(text), &top) // an invalid file names no app, and counts as edited
	p.App = top.App
	var rest strings.Builder
	for line := range strings.Lines(strings.ReplaceAll(text, "\r\n", "\n") + "\n") {
		if encoded, ok := strings.CutPrefix(line, recordPrefix); ok {
			_ = json.Unmarshal([]byte(encoded), &p.record) // without a sum, the file counts as edited
		} else if line != advice {
			rest.WriteString(line)
		}
	}
	p.profiles = strings.TrimSpace(profilesBlock.FindString(rest.String()))
	p.Edited = p.Sum != checksum(profilesBlock.ReplaceAllString(rest.String(), ""))
	return p
}

// checksum ignores blank lines, which come and go with the profiles.
func checksum(body string) string {
	filled := slices.DeleteFunc(strings.Split(body, "\n"), func(line string) bool { return strings.TrimSpace(line) == "" })
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(strings.Join(filled, "\n"))))
}

// frame puts the comments above the settings, and the previous profiles below.
func (t *translator) frame(body string) string {
	if n := t.count(LeftOut); n > 0 {
		body = fmt.Sprintf("# Parts of the templates are left out (%d); `covey import --dry-run` lists them.\n", n) + body
	}
	r := record{Templates: t.Templates, Parameters: map[string]string{}, Skip: t.Skip, Origins: maps.Clone(t.origins), Sum: checksum(body)}
	for name, value := range t.Parameters {
		if t.usedInput[name] && !t.noEcho[name] {
			r.Parameters[name] = value
			delete(r.Origins, name)
		}
	}
	encoded, _ := json.Marshal(r) // it holds only strings
	text := advice + recordPrefix + string(encoded) + "\n" + body
	if t.Previous != nil && t.Previous.profiles != "" {
		text += "\n" + t.Previous.profiles + "\n"
	}
	return text
}
