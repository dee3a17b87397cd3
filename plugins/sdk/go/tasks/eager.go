package tasks

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"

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
	eagerGroups.count(groupOf(ctx, o), err)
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
		Trace: options.Get(frame.OptionTrace), Group: groupOf(ctx, o),
	}
	if group := options.Get(frame.OptionAfter); group != "" {
		call.Attributes = map[string]string{frame.AttributeAfter: eagerGroups.ended(group).String()}
	}
	payload, _ := input.([]byte)
	if text, ok := input.(json.RawMessage); ok {
		payload = text
		call.ContentType = value.TypeJSON
	}
	return e.handler.Run(covey.NewContext(ctx, call), payload)
}

// groupOf returns the group that a submission names or inherits.
func groupOf(ctx context.Context, o callOptions) string {
	return rowOptions(covey.FromContext(ctx), o.request().Attributes).Group
}

// groupCounts counts the calls that have run at once, for those that follow their group.
type groupCounts struct {
	mu     sync.Mutex
	byName map[string]frame.After
}

var eagerGroups = groupCounts{byName: map[string]frame.After{}}

func (g *groupCounts) count(group string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.byName[group]
	if err == nil {
		n.Succeeded++
	} else {
		n.Failed++
	}
	g.byName[group] = n
}

func (g *groupCounts) ended(group string) frame.After {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.byName[group]
	n.Group = group
	return n
}
