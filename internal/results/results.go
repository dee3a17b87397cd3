// Package results puts measured tables into the pages of docs/internals. A page marks the place of each part:
//
//	<!-- results: spike -->
//	<!-- end -->
//
// Each part ends with a stamp that names its commit and machine, so parts can be measured separately.
package results

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// Select returns the parts in a comma-separated list, or all known parts if it is empty.
func Select(list string, known []string) ([]string, error) {
	if list == "" {
		return known, nil
	}
	parts := strings.Split(list, ",")
	for _, part := range parts {
		if !slices.Contains(known, part) {
			return nil, fmt.Errorf("there is no part %q; choose from %s", part, strings.Join(known, ","))
		}
	}
	return parts, nil
}

// Stamp names this machine, and the last commit that changed more than documents in the checkout
// that holds dir. Call it before measuring.
func Stamp(ctx context.Context, dir string) string {
	git := func(args ...string) string {
		cmd := exec.CommandContext(ctx, "git", append(args, "--", ":/", ":/!docs", ":/!*.md")...)
		cmd.Dir = dir
		out, _ := cmd.Output() // empty without git
		return strings.TrimSpace(string(out))
	}
	commit := "`" + git("log", "-1", "--format=%h") + "`"
	if git("status", "--porcelain") != "" {
		commit += " with uncommitted changes"
	}
	model := find("/proc/cpuinfo", `model name\s*: (.*)`, runtime.GOARCH)
	kib, _ := strconv.ParseFloat(find("/proc/meminfo", `MemTotal:\s*(\d+)`, "0"), 64) // only digits match
	return fmt.Sprintf("*Commit %s on %s, %d CPUs, %.0f GiB, %s, %s.*", commit, model, runtime.NumCPU(),
		kib/(1<<20), find("/proc/version", `(Linux version [\d.]+)`, runtime.GOOS), runtime.Version())
}

// ErrNoPlace is wrapped by the error for a part that the page does not show.
var ErrNoPlace = errors.New("has no place")

// Write replaces one part of the page at path, and changes nothing else.
func Write(path, part, text, stamp string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	begin, end := "<!-- results: "+part+" -->\n", "<!-- end -->"
	before, rest, found := strings.Cut(string(page), begin)
	if !found {
		return fmt.Errorf("%s %w for %s; add the lines %q and %q", path, ErrNoPlace, part, begin, end)
	}
	old, after, found := strings.Cut(rest, end)
	if !found || strings.Contains(old, "<!-- results:") {
		return fmt.Errorf("in %s, the part %s lacks its last line, %q", path, part, end)
	}
	text = "\n" + strings.TrimSpace(text) + "\n\n" + stamp + "\n\n"
	return os.WriteFile(path, []byte(before+begin+text+end+after), 0o644)
}

// find returns the first group that pattern matches in a file, or else fallback.
func find(path, pattern, fallback string) string {
	text, _ := os.ReadFile(path) // only Linux has these files
	if m := regexp.MustCompile(pattern).FindSubmatch(text); m != nil {
		return string(m[1])
	}
	return fallback
}
