package main

import (
	"errors"
	"testing"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func TestGreet(t *testing.T) {
	ctx := covey.NewContext(t.Context(), covey.Invocation{RequestID: "test"})
	out, err := greet(ctx, request{Name: "quail"})
	if err != nil || out.Greeting != "Hello, quail!" {
		t.Errorf("got %+v, %v", out, err)
	}
	_, err = greet(ctx, request{})
	if e, ok := errors.AsType[*covey.Error](err); !ok || e.Type != "MissingName" {
		t.Errorf("got %v", err)
	}
}
