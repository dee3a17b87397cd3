// Command covey-sim runs the scheduler simulations for `make sim`.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/covey-dev/covey/scheduler/sim/sweep"
)

func main() {
	quick := flag.Bool("quick", false, "run a subset that takes under two minutes")
	huge := flag.Bool("huge", false, "also simulate a 10,000-node cluster")
	document := flag.String("write", "", "document to update with the table and charts")
	flag.Parse()
	options := sweep.Options{Quick: *quick, Huge: *huge, Progress: os.Stderr}
	if *document != "" {
		options.Cell = func(rs *sweep.Results) error { return rs.Write(*document) }
	}
	rs, err := sweep.Run(options)
	if err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
	fmt.Println(rs.Table())
	fmt.Println(rs.Sweeps())
}
