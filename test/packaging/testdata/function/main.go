// Command function is a Covey function.
package main

import (
	"context"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

type request struct {
	Name string `json:"name"`
}

type response struct {
	Greeting string `json:"greeting"`
}

func main() { covey.ServeJSON(greet) }

func greet(ctx context.Context, in request) (response, error) {
	if in.Name == "" {
		return response{}, covey.Errorf("MissingName", "the event has no name")
	}
	covey.Logger(ctx).Info("greeting", "name", in.Name)
	return response{Greeting: "Hello, " + in.Name + "!"}, nil
}
