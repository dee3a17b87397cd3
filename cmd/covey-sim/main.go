// Command covey-sim runs the scheduler simulations for `make sim`.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/covey-dev/covey/cmd/covey-sim/sweep"
)

func main() {
	quick := flag.Bool("quick", false, "run a subset that takes under two minutes")
	huge := flag.Bool("huge", false, "also simulate a 10,000-node cluster")
	small := flag.Bool("small", false, "only compare small clusters with the bound")
	document := flag.String("write", "", "document to update with the table and charts")
	flag.Parse()
	if err := run(sweep.Options{Quick: *quick, Huge: *huge, Progress: os.Stderr}, *small, *document); err != nil {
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
