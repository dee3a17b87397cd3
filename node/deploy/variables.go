package deploy

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// compiledIn matches the variables that the usual bundlers write into their output.
var compiledIn = regexp.MustCompile(`^(VITE|NEXT_PUBLIC|REACT_APP|GATSBY)_`)

// startupWarnings names the variables that come too late for a prewarmed interpreter.
func startupWarnings(cfg *clusterpb.VersionConfig, env map[string]string) []string {
	return slices.Sorted(maps.Values(appconfig.LateVariables(cfg.GetRuntime(), env)))
}

// CheckUpdate refuses to change a variable that would not reach the code, because an update runs no build, or because
// the interpreter has started by then.
func CheckUpdate(cfg *clusterpb.VersionConfig, env map[string]string, changes []wire.Change) error {
	traits := runtimeinfo.Of(cfg.GetRuntime())
	late := appconfig.LateVariables(cfg.GetRuntime(), env)
	for _, c := range changes {
		name, isVariable := strings.CutPrefix(c.Setting, "env.")
		switch {
		case !isVariable:
		case traits.Code == runtimeinfo.Site, compiledIn.MatchString(name):
			return errdefs.New(errdefs.ErrInvalid, "a build writes "+name+" into its files, and an update builds nothing; run `covey deploy` with the new value")
		case late[name] != "":
			return errdefs.New(errdefs.ErrInvalid, late[name])
		}
	}
	return nil
}

// UpdateWarnings names the changed variables that may need a deploy, although the code usually reads them as it runs.
func UpdateWarnings(cfg *clusterpb.VersionConfig, changes []wire.Change) (warnings []string) {
	for _, c := range changes {
		name, isVariable := strings.CutPrefix(c.Setting, "env.")
		switch {
		case !isVariable:
		case runtimeinfo.Of(cfg.GetRuntime()).Inspected:
			warnings = append(warnings, "if a binding uses "+name+", its trigger and its permissions stay as they are until you run `covey deploy`")
		case strings.HasPrefix(name, "PUBLIC_"): // Astro and SvelteKit compile these in, but many servers read PUBLIC_URL
			warnings = append(warnings, "if the build uses "+name+", its files keep the old value until you run `covey deploy` with the new one")
		}
	}
	return warnings
}
