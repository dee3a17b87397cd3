package tasks

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

const eagerVariable = "COVEY_EAGER"

var errEnded = fmt.Errorf("the call has ended: %w", covey.ErrNotFound)

func isEager() bool { return os.Getenv(eagerVariable) == "1" }

// eager runs each call once, before its submission returns. The handler's error is that of the submission, so that a test sees it.
type eager struct{ handler *hosting.Task }

func (e eager) submit(ctx context.Context, input any, o callOptions) (receipt, error) {
	id := rand.Text()
	output, err := e.run(ctx, id, input, o)
	if err != nil {
		return receipt{}, err
	}
	return receipt{covey.Receipt{ID: id}, &output}, nil
}

func (e eager) submitAll(ctx context.Context, inputs []any, o callOptions) ([]receipt, error) {
	receipts := make([]receipt, len(inputs))
	errs := make([]error, len(inputs))
	for i, input := range inputs {
		receipts[i], errs[i] = e.submit(ctx, input, o)
	}
	return receipts, errors.Join(errs...)
}

func (e eager) invoke(ctx context.Context, input any, o callOptions) ([]byte, error) {
	return e.run(ctx, rand.Text(), input, o)
}

func (e eager) run(ctx context.Context, id string, input any, o callOptions) ([]byte, error) {
	if e.handler == nil {
		return nil, fmt.Errorf("%s is set, but the task has no handler; call its Handle first", eagerVariable)
	}
	options := o.request().Attributes
	call := covey.Invocation{
		RequestID: id, Task: e.handler.Name, Attempt: 1, Runs: 1, LastAttempt: true, ContentType: value.TypeBytes,
		Trace: options.Get(frame.OptionTrace), Group: options.Get(frame.OptionGroup),
	}
	payload, _ := input.([]byte)
	if text, ok := input.(json.RawMessage); ok {
		payload = text
		call.ContentType = value.TypeJSON
	}
	return e.handler.Run(covey.NewContext(ctx, call), payload)
}
