package builder

import (
	"path"
	"regexp"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/project"
)

// nodeTaskFiles returns the paths, without extensions, of the files that a handler "tasks" or "tasks:MODULE,MODULE" loads.
func (t *target) nodeTaskFiles(handler string) (stems []string, err error) {
	for module := range strings.SplitSeq(strings.TrimPrefix(handler, runtimeinfo.TasksHandler+":"), ",") {
		module = strings.TrimSpace(module)
		stem := t.nodeTaskFile(module)
		if stem == "" {
			return nil, project.Inputf("handler %q: there is no %[2]s.js, .mjs, .cjs or .ts, and no %[2]s/index, in %[3]s; "+
				"list the modules without extensions, as in tasks:src/mail,src/images", handler, module, t.path)
		}
		stems = append(stems, stem)
	}
	return stems, nil
}

// nodeTaskFile returns the path of a module's file without the extension, or "". The module may be a folder.
func (t *target) nodeTaskFile(module string) string {
	for _, stem := range []string{module, module + "/index"} {
		if t.hasModule(stem) {
			return path.Clean(stem)
		}
	}
	return ""
}

// hasNodeTasks reports whether a function without a handler means to serve tasks. A single file with the usual name may also export a handler.
func (t *target) hasNodeTasks() bool {
	if t.nodeTaskFile(runtimeinfo.TasksHandler) == "" {
		return false
	} else if t.kind != single {
		return true
	}
	text, _ := archive.ReadText(t.files, t.names[0].Name) // packaging reports the error
	return regexp.MustCompile(`\btask\s*[(<]`).MatchString(text) && !regexp.MustCompile(`\bhandler\b`).MatchString(text)
}
