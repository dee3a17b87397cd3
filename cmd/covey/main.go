// Command covey is Covey's node daemon and command-line client. It sets up signal
// handling and delegates to package cli.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/covey-dev/covey/cmd/covey/cli"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Restore the default handler after the first signal, so that a second one kills a
	// process that is slow to stop.
	context.AfterFunc(ctx, stop)
	os.Exit(cli.Run(ctx, cli.System(), os.Args[1:]))
}
