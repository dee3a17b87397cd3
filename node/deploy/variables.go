package deploy

import (
	"regexp"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
)

var (
	// compiledIn matches the variables that the usual bundlers write into their output.
	compiledIn = regexp.MustCompile(`^(VITE|NEXT_PUBLIC|REACT_APP|PUBLIC|GATSBY)_`)
	// inspectOption is the only one that the Node.js runtime applies itself.
	inspectOption = regexp.MustCompile(`^\s*--inspect=127\.0\.0\.1:\d+$`)
)

// startupWarnings names the variables that come too late for a prewarmed interpreter.
func startupWarnings(cfg *clusterpb.VersionConfig, env map[string]string) (warnings []string) {
	if !runtimeinfo.Of(cfg.GetRuntime()).Interpreted() {
		return nil
	}
	for _, name := range []string{"NODE_OPTIONS", "PYTHONHASHSEED", "PYTHONOPTIMIZE", "LD_PRELOAD"} {
		if value := env[name]; value != "" && !inspectOption.MatchString(value) {
			warnings = append(warnings, name+" has no effect on the handler, because its interpreter starts before it gets the function's variables; "+
				"if you need it, use the runtime lambda or http")
		}
	}
	return warnings
}

// UpdateWarnings names the changed variables that may need a build, which an update does not run.
func UpdateWarnings(cfg *clusterpb.VersionConfig, changes []wire.Change) (warnings []string) {
	traits := runtimeinfo.Of(cfg.GetRuntime())
	for _, c := range changes {
		name, isVariable := strings.CutPrefix(c.Setting, "env.")
		switch {
		case !isVariable:
		case traits.Inspected:
			warnings = append(warnings, "if a binding uses "+name+", its trigger and its permissions stay as they are until you run `covey deploy`")
		case traits.Code == runtimeinfo.Site, compiledIn.MatchString(name):
			warnings = append(warnings, "if the build uses "+name+", its files keep the old value until you run `covey deploy` with the new one")
		}
	}
	return warnings
}
