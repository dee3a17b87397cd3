package cli

import (
	"fmt"
	goversion "go/version"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// Older toolchains let a stranger crash an HTTP server (GO-2026-6617, GO-2026-6859) or exhaust its memory (GO-2026-6603).
// scripts/audit reads this line.
const oldestSafeGo = "go1.26.12"

// version is stamped in by the linker (see the Makefile) and never set otherwise.
var version string

// buildInfo describes this binary.
type buildInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// thisBuild reads the embedded build information, which also works for `go install`.
func thisBuild() buildInfo {
	b := buildInfo{Version: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.Version = info.Main.Version
	if version != "" {
		b.Version = version
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// release returns the version if it is a tag, and "" for any other commit.
func (b buildInfo) release() string {
	if regexp.MustCompile(`^v\d+\.\d+\.\d+(-[a-z]+\.?\d*)?$`).MatchString(b.Version) && !strings.HasSuffix(b.Version, "-dirty") {
		return b.Version
	}
	return ""
}

// warning returns what to tell the operator about a vulnerable toolchain, or "".
func (b buildInfo) warning() string {
	toolchain, _, _ := strings.Cut(b.Go, " ") // experiments may follow
	if !goversion.IsValid(toolchain) || goversion.Compare(toolchain, oldestSafeGo) >= 0 {
		return ""
	}
	return fmt.Sprintf("this binary was built with %s, which lets a stranger crash a node; before you expose one, build it with GOTOOLCHAIN=%s or later",
		toolchain, oldestSafeGo)
}

// versionCommand is `covey version`.
func versionCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version of this binary",
		Example: "  covey version -o json",
		Args:    none,
		RunE: func(*cobra.Command, []string) error {
			b := thisBuild()
			if warning := b.warning(); warning != "" {
				sess.say("warning: %s", warning)
			}
			return sess.printLine(b, "covey %s %s %s", b.Version, b.Platform, b.Go)
		},
	}
}
