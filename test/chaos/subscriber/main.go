// Command subscriber is the function that gets the events of a storm. It tells the test
// of each call before it answers, and answers as the test says. The test hears of it on a
// socket, the only thing outside of its sandbox that the function can reach.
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

// unprocessable is the HTTP status for input that is wrong, and stays wrong.
const unprocessable = 422

func main() { covey.Serve(handle) }

func handle(ctx context.Context, payload []byte) ([]byte, error) {
	call := covey.FromContext(ctx)
	var answer report.Answer
	err := exchange(ctx, report.Call{
		Function: call.Function, RequestID: call.RequestID, Attempt: call.Attempt, Node: call.Node,
		Attributes: call.Attributes, Payload: payload,
	}, &answer)
	if err != nil {
		return nil, fmt.Errorf("tell the test: %w", err) // so it is tried again
	}
	if answer.Failure != "" {
		return nil, covey.Errorf("Told", "%s", answer.Failure)
	}
	if answer.Refuse {
		covey.SetStatus(ctx, unprocessable)
	}
	return []byte(`{}`), nil
}

// exchange sends a call and waits for the answer. Once that has come, the test has noted
// the call as done.
func exchange(ctx context.Context, call report.Call, answer *report.Answer) error {
	conn, err := net.Dial("unix", os.Getenv(report.SocketVariable))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := json.NewEncoder(conn).Encode(call); err != nil {
		return err
	}
	return json.NewDecoder(conn).Decode(answer)
}
