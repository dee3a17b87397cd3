// Command covey is Covey's node daemon and command-line client. It sets up signal
// handling and delegates to package cli.
package main

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"unsafe"

	"github.com/covey-dev/covey/cmd/covey/cli"
	"github.com/covey-dev/covey/node"
)

func main() {
	if served, err := node.ServeConnector(); err != nil {
		os.Exit(1) // the node reports it
	} else if served {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Restore the default handler after the first signal, so that a second one kills a
	// process that is slow to stop.
	context.AfterFunc(ctx, stop)
	os.Exit(cli.Run(ctx, cli.System(), takeArgs()))
}

// takeArgs returns a copy of the arguments and erases any join token from the originals,
// which every user of the machine can read in the process list.
func takeArgs() (args []string) {
	for _, arg := range os.Args[1:] {
		args = append(args, strings.Clone(arg))
		if token := strings.TrimPrefix(arg, "--join="); strings.HasPrefix(token, "K10") {
			// The strings of os.Args point into the memory that the kernel shows.
			copy(unsafe.Slice(unsafe.StringData(token), len(token)), strings.Repeat("*", len(token)))
		}
	}
	return args
}
