// Command echo is a minimal function that returns its payload. Benchmarks use it.
package main

import (
	"context"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func main() {
	covey.Serve(func(_ context.Context, payload []byte) ([]byte, error) { return payload, nil })
}
