package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// block matches a generated block of the document, with its name and its content.
var block = regexp.MustCompile(`(?s)<!-- bench: (\w+) -->\n(.*?)<!-- end -->`)

const notMeasured = "Not measured at this commit."

// writeDocument puts the results into the document at path, and the charts next to it.
func (r *report) writeDocument(path, stamp string) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	blocks := map[string]string{"stamp": stamp}
	for part, rows := range r.rows {
		blocks[part] = tables(rows)
	}
	for part, draw := range map[string]func([]row) string{"spike": spikeChart, "paths": pathsChart} {
		if rows := r.rows[part]; rows != nil {
			file := "figures/" + part + ".svg"
			err = errors.Join(err, os.WriteFile(filepath.Join(filepath.Dir(path), file), []byte(draw(rows)), 0o644))
			blocks[part] = "![A chart of the table below](" + file + ")\n\n" + blocks[part]
		}
	}
	return errors.Join(err, os.WriteFile(path, []byte(replaceBlocks(string(old), blocks)), 0o644))
}

// replaceBlocks fills in the given blocks. It keeps the others only if the stamp is unchanged, so
// that all figures are from one commit, machine and mode.
func replaceBlocks(document string, blocks map[string]string) string {
	same := strings.Contains(document, "-->\n"+blocks["stamp"]+"\n<!--")
	return block.ReplaceAllStringFunc(document, func(old string) string {
		name := block.FindStringSubmatch(old)[1]
		content, measured := blocks[name]
		if !measured && same {
			return old
		} else if !measured {
			content = notMeasured
		}
		return fmt.Sprintf("<!-- bench: %s -->\n%s\n<!-- end -->", name, strings.TrimSpace(content))
	})
}

// stamp describes a run. Its commit is the last one that changed more than documents.
func (o options) stamp(ctx context.Context) string {
	git := func(args ...string) string {
		out, _ := exec.CommandContext(ctx, "git", append(args, "--", ":!docs", ":!*.md")...).Output() // empty without git
		return strings.TrimSpace(string(out))
	}
	commit := "`" + git("log", "-1", "--format=%h") + "`"
	if git("status", "--porcelain") != "" {
		commit += " with uncommitted changes"
	}
	mode := "full"
	if o.quick {
		mode = "quick"
	}
	if o.shrink > 1 {
		mode += fmt.Sprint(", with sizes divided by ", o.shrink)
	}
	model := runtime.GOARCH
	info, _ := os.ReadFile("/proc/cpuinfo")
	if m := regexp.MustCompile(`model name\s*: (.*)`).FindSubmatch(info); m != nil {
		model = string(m[1])
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return fmt.Sprintf("- Commit: %s\n- Machine: %s, %d CPUs, %.0f GiB, Linux %s, %s\n- Mode: %s", commit, model, runtime.NumCPU(),
		kibibytes("/proc/meminfo")["MemTotal:"]/(1<<20), strings.TrimSpace(string(kernel)), runtime.Version(), mode)
}
