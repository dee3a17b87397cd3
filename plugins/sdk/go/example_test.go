package covey_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/coveytest"
)

type order struct {
	ID    string `json:"id"`
	Total int    `json:"total"`
}

// place is the handler of the examples. It stores an order unless it exists, and has it shipped.
func place(ctx context.Context, o order) (string, error) {
	if o.Total <= 0 {
		return "", covey.Errorf("EmptyOrder", "order %s has no total", o.ID)
	}
	_, err := covey.Table("orders").Put(ctx, o.ID, o, covey.IfRevision(0))
	if err != nil && !errors.Is(err, covey.ErrConflict) { // a conflict means that this call is a retry
		return "", err
	}
	return covey.Queue("shipping").Send(ctx, o, covey.WithDedup(o.ID))
}

// A function's main passes its handler to ServeJSON. Deploy the program with `covey deploy`.
func ExampleServeJSON() {
	covey.ServeJSON(place)
}

// A handler is an ordinary Go function, so a unit test needs no node. Package coveytest keeps its data in memory.
func ExampleWithPlatform() {
	platform := coveytest.New("table/orders", "queue/shipping")
	ctx := covey.WithPlatform(context.Background(), platform.Call)

	for range 2 { // the second call is a retry
		if _, err := place(ctx, order{ID: "17", Total: 120}); err != nil {
			log.Fatal(err)
		}
	}
	for _, event := range platform.Events("queue/shipping") {
		fmt.Println(string(event.Body))
	}
	// Output: {"id":"17","total":120}
}

// An error's type reaches the caller, even in another language.
func ExampleErrorf() {
	_, err := place(context.Background(), order{ID: "17"})

	if failure, ok := errors.AsType[*covey.Error](err); ok {
		fmt.Println(failure.Type)
		fmt.Println(failure.Message)
	}
	// Output:
	// EmptyOrder
	// order 17 has no total
}

// Invoke calls another function of the same app.
func ExampleInvoke() {
	ctx := covey.NewContext(context.Background(), covey.Invocation{RequestID: "test"})
	ctx = covey.WithPlatform(ctx, func(_ context.Context, _, function string, _ map[string]string, _ []byte) ([]byte, map[string]string, error) {
		return []byte("answered by " + function), nil, nil
	})

	output, err := covey.Invoke(ctx, "resize:beta", map[string]int{"width": 80})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(output))
	// Output: answered by resize:beta
}
