package appconfig

import (
	"regexp"

	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// inspectOption is the only one that the Node.js runtime applies itself.
var inspectOption = regexp.MustCompile(`^\s*--inspect=127\.0\.0\.1:\d+$`)

// LateVariables maps the variables that come too late for a runtime's prewarmed interpreter to an explanation.
func LateVariables(runtime string, env map[string]string) map[string]string {
	late := map[string]string{}
	for _, name := range []string{"NODE_OPTIONS", "PYTHONHASHSEED", "PYTHONOPTIMIZE", "LD_PRELOAD"} {
		if value := env[name]; runtimeinfo.Of(runtime).Interpreted() && value != "" && !inspectOption.MatchString(value) {
			late[name] = name + " has no effect on the handler, because its interpreter starts before it gets the function's variables; " +
				"if you need it, use the runtime lambda or http"
		}
	}
	return late
}
