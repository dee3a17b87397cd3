package release

import (
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project/manifest"
)

// maxDropped is how many settings a question names.
const maxDropped = 10

// requestFlagRecords adds the flags to each function of the spec whose version the plan would reuse, although its record of flags
// would mislead the next deploy. It reports whether there are any. Only a plan tells whether the nodes take flags.
func (r *Release) requestFlagRecords() (requested bool) {
	if !r.Plan.RecordsFlags {
		return false
	}
	flags := append([]string{}, r.Flags...)
	slices.Sort(flags)
	flags = slices.Compact(flags)
	for name, function := range r.Spec.Functions {
		earlier, recorded := r.Plan.Flags[name]
		// Without a record, compareFlags notices every loss but a return to the file's value. Only that is worth a restart.
		misleads := recorded && !slices.Equal(earlier, flags) || !recorded && r.Overrides
		if misleads && r.Plan.Versions[name] != 0 {
			function.Flags = &flags
			r.Spec.Functions[name] = function
			requested = true
		}
	}
	return requested
}

// compareFlags adds a risk for each function that would lose what an earlier deploy took from its flags. A deploy
// without a covey.yaml must also confirm that it drops what came from one.
func (r *Release) compareFlags() {
	for _, src := range r.Sources {
		function := src.Manifest.Name
		earlier, recorded := r.Plan.Flags[function]
		if !recorded && r.File.Whole { // an app's deploy takes no such flags
			continue
		}
		unknownOrigin := !recorded || r.File.Dir == ""
		var dropped []string
		changes := r.changesOf(function, earlier)
		newDefaults := slices.ContainsFunc(changes, func(c wire.Change) bool { return c.Setting == "runtime" })
		for _, c := range changes {
			lost := slices.Contains(earlier, c.Setting)
			if unknownOrigin && (c.To == "" || !newDefaults) {
				lost = lost || r.removes(src.Manifest, c)
			}
			if lost && !slices.Contains(r.Flags, c.Setting) && !slices.Contains(dropped, c.Setting) {
				dropped = append(dropped, c.Setting)
			}
		}
		if more := len(dropped) - maxDropped; more > 0 {
			dropped = append(dropped[:maxDropped], fmt.Sprintf("and %d more", more))
		}
		origin := "flags have set"
		if unknownOrigin {
			origin = "an earlier deploy has set"
		}
		if dropped != nil {
			r.Risks = append(r.Risks, fmt.Sprintf("drop what %s in function %s (%s; to keep that, give it as flags, or in %s)",
				origin, function, strings.Join(dropped, ", "), manifest.FileName))
		}
	}
}

// changesOf returns the changes of an existing function, under the names of the flags that may have set the old values.
func (r *Release) changesOf(function string, earlier []string) (all []wire.Change) {
	for _, s := range r.Plan.Steps {
		target, _, _ := strings.Cut(r.Spec.Triggers[s.Name].Function, ":")
		for _, c := range s.Changes {
			switch {
			case s.Kind == "trigger" && target == function && c.Setting == "domains":
			case s.Kind != "function" || s.Name != function:
				continue
			case c.Setting == "code" && slices.Contains(earlier, "layers"):
				c.Setting = "layers"
			}
			all = append(all, c)
		}
	}
	return all
}

// removes reports whether a change takes a value away, and does not replace it with one that the manifest or the project's files state.
func (r *Release) removes(m *manifest.Manifest, c wire.Change) bool {
	next := manifest.Manifest{FunctionSpec: r.Spec.Functions[m.Name].FunctionSpec, Image: m.Image, Domains: m.Domains}
	name, _, _ := strings.Cut(c.Setting, ".")
	settings := next.Settings()
	i := slices.IndexFunc(settings, func(s setting.Setting) bool { return s.Flag() == name && !s.NoFlag })
	switch {
	case i < 0, c.From == "":
		return false
	case name == "domains":
		return c.To == "[]"
	case name == "permissions", name == "provisioned": // their declarations cannot tell whether they are set
		return c.To == ""
	}
	return c.To == "" || !settings[i].IsSet()
}
