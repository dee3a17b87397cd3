// Command bench-task is the Go function of the comparison with other job queues.
package main

import (
	"context"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/test/covey-bench/driver"
)

func main() {
	covey.ServeJSON(func(_ context.Context, in driver.Input) (driver.Output, error) { return driver.Task(in), nil })
}
