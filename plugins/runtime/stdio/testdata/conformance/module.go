//go:build wasip1

package main

import (
	"context"
	"errors"
	"io"

	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/plugins/plugintest/program/platform"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// call is the context of the only call that an instance gets.
var call context.Context

func main() {
	covey.ServeStream(func(ctx context.Context, payload []byte, w io.Writer) error {
		call = ctx
		return typed(handle(payload, w))
	}, covey.OnInit(func(context.Context) error { return typed(initialise()) }))
}

// typed converts an error to the SDK's typed error.
func typed(err error) error {
	if f, ok := errors.AsType[*failure](err); ok {
		return covey.Errorf(f.Type, "%s", f.Message)
	}
	return err
}

func waitCancelled() { <-call.Done() }

func logInfo(message string) { covey.Logger(call).Info(message, "field", 1) }

func invoke(name string, payload []byte) ([]byte, error) { return covey.Invoke(call, name, payload) }

func usePlatform(in program.Input) (program.Output, error) { return platform.Run(call, in) }
