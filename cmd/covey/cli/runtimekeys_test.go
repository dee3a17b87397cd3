package cli

import (
	"os"
	"testing"
)

func TestEachRuntimeGetsItsOwnKeys(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	const script = `if [ -n "$COVEY_INIT_RUN" ]; then echo prepared >"$HOME/state"; else cat "$HOME/state"; fi`
	s.must(os.WriteFile(s.dir+"/f/once", []byte(script), 0o644))
	s.want(ExitUsage, s.deploy("  once: {folder: f, runtime: exec, handler: once}"), "set command instead of handler")

	s.deploy("  once: {folder: f, runtime: exec, command: sh once, initRun: true}\n  pages: {folder: f, runtime: static}")
	s.want(ExitOK, "deploy "+s.dir, "")
	s.want(ExitOK, "invoke once -d x", "prepared")
	s.want(ExitOK, "function show pages -o json", `"runtime": "static"`)
	s.want(ExitNotFound, "invoke pages -d x", "is a static site")
}
