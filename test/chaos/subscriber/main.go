// Command subscriber is the function that receives events in the chaos test. It reports
// each call over a socket, its only way out of the sandbox, and responds as the test
// instructs.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/test/chaos/report"
)

// unprocessable is the HTTP status for permanently invalid input.
const unprocessable = 422

func main() { covey.Serve(handle) }

func handle(ctx context.Context, payload []byte) ([]byte, error) {
	call := covey.FromContext(ctx)
	var answer report.Answer
	err := exchange(report.Call{
		Function: call.Function, RequestID: call.RequestID, Attempt: call.Attempt, Node: call.Node,
		Attributes: call.Attributes, Payload: payload,
	}, &answer)
	if err != nil {
		return nil, fmt.Errorf("tell the test: %w", err) // causes a retry
	}
	if answer.Failure != "" {
		return nil, covey.Errorf("Told", "%s", answer.Failure)
	}
	if answer.Refuse {
		covey.SetStatus(ctx, unprocessable)
	}
	return []byte(`{}`), nil
}

// exchange reports a call and waits for the reply, which confirms that the test has
// recorded it. It ignores cancellation, so only a kill stops it.
func exchange(call report.Call, answer *report.Answer) error {
	conn, err := net.Dial("unix", os.Getenv(report.SocketVariable))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := json.NewEncoder(conn).Encode(call); err != nil {
		return err
	}
	return json.NewDecoder(conn).Decode(answer)
}
