// Command cmd runs the scheduler's simulations; `make sim` calls it.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/covey-dev/covey/scheduler/sim/sweep"
)

func main() {
	quick := flag.Bool("quick", false, "a part of the sweep, within two minutes")
	huge := flag.Bool("huge", false, "a cluster of ten thousand nodes as well")
	document := flag.String("write", "", "the document that gets table and charts")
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
