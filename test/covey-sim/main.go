// Command covey-sim runs the simulations of placement and scaling for `make sim`.
//
// It prints and writes each part as soon as it ends. If a part fails, the others still run, and the
// exit status is 1.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/results"
	"github.com/covey-dev/covey/test/covey-sim/sweep"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

func main() {
	o := sweep.Options{Progress: os.Stderr}
	flag.BoolVar(&o.Quick, "quick", false, "run smaller simulations")
	flag.BoolVar(&o.Huge, "huge", false, "add a cluster of 10,000 nodes to the sweeps")
	list := flag.String("parts", "", "comma-separated parts to run")
	dir := flag.String("write", "", "directory of the pages in which to replace the tables")
	flag.Parse()
	if err := run(parts(o), *list, *dir); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

// part is a simulation whose results, in Markdown, have one place on a page.
type part struct {
	name, page string
	run        func() (string, error)
}

func parts(o sweep.Options) []part {
	return []part{
		{"steady", "scheduling.md", func() (string, error) { return sweep.Steady(o) }},
		{"large", "scheduling.md", func() (string, error) { return sweep.Large(o) }},
		{"sweeps", "scheduling.md", func() (string, error) { return sweep.Sweeps(o) }},
		{"scaling", "scaling.md", func() (string, error) {
			table, err := sweep.Compare(workload.Table(), false)
			return sweep.ScalingTable(table), err
		}},
		{"random", "scaling.md", func() (string, error) { return random(o) }},
	}
}

func run(all []part, list, dir string) error {
	var names []string
	for _, p := range all {
		names = append(names, p.name)
	}
	selected, err := results.Select(list, names)
	if err != nil {
		return err
	}
	stamp := results.Stamp(context.Background(), ".")
	var failures []error
	for _, p := range all {
		if !slices.Contains(selected, p.name) {
			continue
		}
		started := time.Now()
		text, err := p.run()
		fmt.Printf("%s … %v\n%s\n", p.name, time.Since(started).Round(time.Second), text)
		if err == nil && dir != "" {
			err = results.Write(filepath.Join(dir, p.page), p.name, text, stamp)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	return errors.Join(failures...)
}

// random counts the random workloads that the scaling policy serves well, and prints the others.
func random(o sweep.Options) (string, error) {
	n := 1000
	if o.Quick {
		n = 50
	}
	missed, collapsed, err := sweep.Random(n)
	if err != nil {
		return "", err
	}
	fmt.Println(sweep.ScalingTable(slices.Concat(missed, collapsed)))
	const table = "| random workloads | reach 0.9 of their reference | end collapsed |\n| --- | --- | --- |\n| %d | %d | %d |\n"
	return fmt.Sprintf(table, n, n-len(missed), len(collapsed)), nil
}
