// Command covey-sim runs the simulations of placement and scaling for `make sim`.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/covey-dev/covey/cmd/covey-sim/sweep"
	"github.com/covey-dev/covey/cmd/covey-sim/workload"
)

func main() {
	quick := flag.Bool("quick", false, "run a subset that takes under two minutes")
	huge := flag.Bool("huge", false, "also simulate a 10,000-node cluster")
	small := flag.Bool("small", false, "only compare small clusters with the bound")
	scaling := flag.Int("scaling", -1, "only run the scaling policy's table, and so many random workloads")
	document := flag.String("write", "", "document to update with the table and charts")
	flag.Parse()
	var err error
	if *scaling >= 0 {
		err = runScaling(*scaling, *document)
	} else {
		err = run(sweep.Options{Quick: *quick, Huge: *huge, Progress: os.Stderr}, *small, *document)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

func run(options sweep.Options, onlySmall bool, document string) error {
	small, err := sweep.Small()
	if err != nil {
		return err
	}
	fmt.Println(small)
	if document != "" {
		err = sweep.Insert(document, "make sim, small clusters", small+"\n")
		options.Cell = func(rs *sweep.Results) error { return rs.Write(document) }
	}
	if err != nil || onlySmall {
		return err
	}
	rs, err := sweep.Run(options)
	if err != nil {
		return err
	}
	fmt.Println(rs.Table())
	fmt.Println(rs.Sweeps())
	return nil
}

func runScaling(random int, document string) error {
	table, err := sweep.Compare(workload.Table(), false)
	if err != nil {
		return err
	}
	missed, collapsed, err := sweep.Random(random)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("%s\nOf %d random workloads, %d reach 0.9 of their reference, and %d end collapsed.\n\n",
		sweep.ScalingTable(table), random, random-len(missed), len(collapsed))
	fmt.Print(text, "The others:\n\n", sweep.ScalingTable(append(missed, collapsed...)))
	if document == "" {
		return nil
	}
	return sweep.Insert(document, "make sim", text)
}
