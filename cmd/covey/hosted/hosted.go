// Package hosted makes `covey host-runtime NAME` run a built-in runtime. A node starts each
// instance of these runtimes that way; see executor/runtimes.
//
// The runtime takes over while packages are still being initialized, so that an instance does
// not pay for the daemon and the command line. Of the packages whose imports are ready, Go
// initializes the one whose path sorts first. This one therefore runs right after its own
// imports, which must stay few. See plugins/DESIGN.md.
package hosted

import "os"

func init() {
	if len(os.Args) != 3 || os.Args[1] != "host-runtime" {
		return
	}
	run := hostOf(os.Args[2])
	if run == nil {
		os.Stderr.WriteString("covey: there is no built-in runtime " + os.Args[2] + "\n")
		os.Exit(2)
	}
	// This goroutine is locked to the main thread, so each of its wake-ups would switch threads.
	go run() // ends the process
	select {}
}
