package manifest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"go.yaml.in/yaml/v3"
)

// maxHazards is how many hazards an error names.
const maxHazards = 20

// Hazard is something in a project that would give a wrong result, lose data or leak it. A deploy refuses each until
// the owner names it under the key waive.
type Hazard struct {
	// Name is the waiver, such as procfile:release.
	Name string
	// Reason says what would happen, and how to avoid it.
	Reason string
	// OfPath means that Name ends with a path, so that a pattern such as publish:docs/**/*.sql can waive it too.
	OfPath bool
}

// WaivedBy reports whether one of some waivers covers the hazard.
func (h Hazard) WaivedBy(waivers []string) bool {
	kind, path, _ := strings.Cut(h.Name, ":")
	return slices.ContainsFunc(waivers, func(waiver string) bool {
		pattern, sameKind := strings.CutPrefix(waiver, kind+":")
		matches, _ := doublestar.Match(pattern, path) // an invalid pattern matches nothing
		return waiver == h.Name || h.OfPath && sameKind && matches
	})
}

// HazardError refuses a deploy.
type HazardError struct {
	// Hazards are those that Waivers does not cover.
	Hazards []Hazard
	Waivers []string
}

// CheckWaived returns a [*HazardError] unless the waivers cover all hazards.
func CheckWaived(waivers []string, hazards ...Hazard) error {
	open := slices.DeleteFunc(slices.Clone(hazards), func(h Hazard) bool { return h.WaivedBy(waivers) })
	if len(open) == 0 {
		return nil
	}
	return &HazardError{Hazards: open, Waivers: waivers}
}

// Error ends with the line that waives the hazards. That line repeats the present waivers, because it replaces them.
func (e *HazardError) Error() string {
	text := "the deploy is refused:"
	names := slices.Clone(e.Waivers)
	for _, h := range e.Hazards[:min(len(e.Hazards), maxHazards)] {
		text += "\n  " + h.Reason
		if !slices.Contains(names, h.Name) {
			names = append(names, h.Name)
		}
	}
	if more := len(e.Hazards) - maxHazards; more > 0 {
		text += fmt.Sprintf("\n  and %d more", more)
	}
	line, _ := yaml.Marshal(struct { // it has only strings
		Waive []string `yaml:"waive,flow"`
	}{names})
	return fmt.Sprintf("%s\nTo deploy it anyway, give the function this line in %s (without one, pass --set waive=NAME for each name):\n  %s",
		text, FileName, strings.TrimSpace(string(line)))
}
