package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// appFunctions is the size of the app that releases deploys.
const appFunctions = 50

// releases times `covey deploy` for an app of Python functions, each with a folder and a route. The
// reference is one such function, changed and deployed alone.
func (b *bench) releases(ctx context.Context) error {
	app := filepath.Join(b.cluster.dir, "app")
	file := "app: many\nfunctions:\n"
	write := func(i, edit int) error {
		dir := filepath.Join(app, fmt.Sprint("f", i))
		return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "main.py"), fmt.Appendf(nil, "def handler(e, c): return %d, %d\n", i, edit), 0o644))
	}
	var err error
	for i := range appFunctions {
		file += fmt.Sprintf("  f%d: {folder: f%[1]d, memory: 64MiB, triggers: {r%[1]d: {route: GET /%[1]d}}}\n", i)
		err = errors.Join(err, write(i, 0))
	}
	err = errors.Join(err, os.WriteFile(filepath.Join(app, "covey.yaml"), []byte(file), 0o644))
	times := map[string][]float64{}
	deploy := func(name string, args ...string) {
		cmd := exec.CommandContext(ctx, b.covey, append([]string{"deploy", "--data-dir", b.cluster.members[0].dir}, args...)...)
		started := time.Now()
		if out, failure := cmd.CombinedOutput(); failure != nil {
			err = errors.Join(err, fmt.Errorf("%w: %s", failure, out))
		}
		times[name] = append(times[name], float64(time.Since(started).Milliseconds()))
	}
	deploy("first", app)
	for round := 1; round <= b.plan.rounds && err == nil; round++ {
		deploy("unchanged", app)
		err = errors.Join(err, write(0, round), write(appFunctions, round))
		deploy("one_changed", app)
		deploy("one_alone", "alone/f", filepath.Join(app, fmt.Sprint("f", appFunctions)), "--memory", "64MiB")
	}
	if err != nil {
		return err
	}
	for _, r := range [][2]string{
		{"one_alone", "a changed function in an app of its own"},
		{"unchanged", fmt.Sprint("an app of ", appFunctions, " functions")},
		{"one_changed", "the same, with one function changed"},
		{"first", "its first deploy, once"},
	} {
		b.report.add(row{Name: r[0], Unit: "ms", Value: median(times[r[0]]), Ratio: median(times[r[0]]) / median(times["one_alone"]), note: r[1]})
	}
	return nil
}
