package caller_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/covey-dev/covey/node/client/caller"
)

func Example() {
	c, err := caller.New(caller.Config{Addresses: []string{"n1:7070", "n2:7070", "n3:7070"}, Token: os.Getenv("COVEY_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	greeting, err := caller.NewFunction[string, string](c, "greet").Invoke(context.Background(), "quail")
	fmt.Println(greeting, err)
}

// greet stands in for a deployed function, so that the examples need no cluster.
func greet(_ context.Context, name string) (string, error) {
	if name == "" {
		return "", &caller.Error{Type: "MissingName", Message: "the input has no name"}
	}
	return "Hello, " + name + "!", nil
}

func ExampleFunction_Invoke() {
	f := caller.Fake(greet)
	_, err := f.Invoke(context.Background(), "")
	if failure, ok := errors.AsType[*caller.Error](err); ok {
		fmt.Println(failure.Type)
	}
	// Output: MissingName
}

func ExampleFunction_Submit() {
	ctx, f := context.Background(), caller.Fake(greet)
	first, _ := f.Submit(ctx, "quail", caller.WithDedup("user-7"))
	again, _ := f.Submit(ctx, "quail", caller.WithDedup("user-7"))
	fmt.Println(again.Duplicate, again.Status)
	fmt.Println(f.Wait(ctx, first.ID))
	// Output:
	// true succeeded
	// Hello, quail! <nil>
}

func ExampleFunction_Cancel() {
	ctx, f := context.Background(), caller.Fake(greet)
	reminder, _ := f.Submit(ctx, "quail", caller.WithDelay(24*time.Hour))
	if err := f.Cancel(ctx, reminder.ID); err != nil {
		log.Fatal(err)
	}
	_, err := f.Wait(ctx, reminder.ID)
	fmt.Println(errors.Is(err, caller.ErrCancelled))
	// Output: true
}

func ExampleSubmitted() {
	ctx, index := context.Background(), caller.Fake(greet)
	for _, name := range []string{"draft", "final"} {
		_, _ = index.Submit(ctx, name, caller.WithGroup("acme"), caller.WithDelay(time.Minute), caller.WithDedup("doc"), caller.WithReplace())
	}
	for _, call := range caller.Submitted(index) {
		status, _ := index.Status(ctx, call.ID)
		fmt.Println(call.Input, call.Group, call.Delay, status.Status)
	}
	_, err := index.Submit(ctx, "x", caller.WithReplace())
	fmt.Println(err)
	// Output:
	// draft acme 1m0s cancelled
	// final acme 1m0s waiting
	// submit fake: invalid request: replace needs an idempotency key, which says what to replace
}
