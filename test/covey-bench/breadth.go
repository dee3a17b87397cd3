package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// This part times everyday commands beside the plain tool that a user would compare them with. Its rows are in breadthrows.go.

// chore is a task that Covey and a plain tool each do by a line of shell.
type chore struct {
	title string
	// before, if set, runs before each round, with the round's number in $ROUND.
	before string
	covey  string
	// tool names the plain tool.
	tool, plain string
}

// workshop is a folder in which lines of shell find `covey`, logged in to the step's node, and an empty cache.
type workshop struct {
	dir string
	env []string
}

func (b *bench) newWorkshop(ctx context.Context, files map[string]string) (*workshop, error) {
	covey, err := filepath.Abs(b.covey)
	if err != nil {
		return nil, err
	}
	goCache, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(b.dir, "breadth")
	if err != nil {
		return nil, err
	}
	errs := []error{os.Chmod(dir, 0o755), os.Symlink(covey, filepath.Join(dir, "covey"))}
	for name, text := range files {
		path := filepath.Join(dir, name)
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	return &workshop{dir, append(os.Environ(),
		"PATH="+dir+":/usr/bin:"+os.Getenv("PATH"), "XDG_CACHE_HOME="+dir+"/cache", "GOCACHE="+strings.TrimSpace(string(goCache)), "GOWORK=off", "GOPROXY=off",
		"COVEY_ADDR=http://"+b.cluster.members[0].api, "COVEY_TOKEN="+b.cluster.token,
	)}, errors.Join(errs...)
}

// run returns the seconds that a line of shell takes.
func (w *workshop) run(ctx context.Context, line string, round int) (float64, error) {
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", line)
	cmd.Dir = w.dir
	cmd.Env = append(w.env[:len(w.env):len(w.env)], fmt.Sprint("ROUND=", round))
	var complaints strings.Builder
	cmd.Stderr = &complaints
	started := time.Now()
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", line, err, &complaints)
	}
	return time.Since(started).Seconds(), nil
}

// choreStep returns a step that writes the files, runs setUp, and adds a row for each chore.
func (b *bench) choreStep(name string, files func() map[string]string, setUp string, chores ...chore) step {
	return step{name: "breadth " + name, nodes: 1, run: func(ctx context.Context) error {
		w, err := b.newWorkshop(ctx, files())
		if err != nil {
			return err
		}
		if _, err := w.run(ctx, setUp, 0); err != nil {
			return err
		}
		for _, c := range chores {
			var ours, theirs []float64
			for round := 1; round <= b.plan.rounds; round++ {
				_, prepared := w.run(ctx, c.before, round)
				covey, coveyErr := w.run(ctx, c.covey, round)
				plain, plainErr := w.run(ctx, c.plain, round)
				if err := errors.Join(prepared, coveyErr, plainErr); err != nil {
					return err
				}
				ours = append(ours, covey)
				theirs = append(theirs, plain)
			}
			b.report.add(breadthRow(c.title, c.tool, ours, theirs))
		}
		return nil
	}}
}

func breadthRow(title, tool string, ours, theirs []float64) row {
	covey, plain := median(ours), median(theirs)
	return row{Name: title, Value: covey, Unit: "s", Ratio: covey / plain, note: tool, Cells: []cell{
		{"Covey ms", number(covey * 1000)}, {"plain tool ms", number(plain * 1000)}, {"ratio", number(covey / plain)},
	}}
}
