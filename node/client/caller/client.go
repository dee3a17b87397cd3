package caller

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	defaultMaxConns = 1024
	// silenceLimit is when a request gives up on a node that answers nothing. It outlasts an election.
	silenceLimit = 10 * time.Second
)

// Client holds the connections to a cluster. Create one, and share it.
type Client struct {
	api    *client.Client
	merger *merger
	app    string
}

// New returns a client. It opens no connection until it is used.
func New(cfg Config) (*Client, error) {
	resolved, err := cfg.resolve()
	if err != nil {
		return nil, fmt.Errorf("configure the client: %w", err)
	}
	api, err := client.New(resolved)
	if err != nil {
		return nil, err
	}
	return &Client{api, new(merger), cmp.Or(cfg.App, os.Getenv("COVEY_APP"), "default")}, nil
}

// InApp returns a client for another app, which shares c's connections.
func (c *Client) InApp(app string) *Client { return &Client{c.api, c.merger, app} }

// App returns the app in which the client looks up names.
func (c *Client) App() string { return c.app }

// split parses [APP/]NAME.
func (c *Client) split(name string) (app, rest string) {
	if app, rest, ok := strings.Cut(name, "/"); ok {
		return app, rest
	}
	return c.app, name
}

// Discover learns the cluster's other nodes, which the client uses while all configured ones fail.
// Call it at the start, and again after nodes have joined or left. The token also needs the scope read.
func (c *Client) Discover(ctx context.Context) error {
	if err := c.api.Discover(ctx); err != nil {
		return fmt.Errorf("discover nodes: %w", err)
	}
	return nil
}

// Close closes idle connections. It does not interrupt calls.
func (c *Client) Close() { c.api.Close() }

// remote is the backend of a function in a cluster.
type remote struct {
	api    *client.Client
	merger *merger
	target
}

// target is what the calls of one request have in common.
type target struct{ app, function, qualifier string }

func newRemote(c *Client, name string) *remote {
	r := &remote{api: c.api, merger: c.merger}
	r.app, name = c.split(name)
	r.function, r.qualifier, _ = strings.Cut(name, ":")
	return r
}

func (r *remote) call(input []byte, o options) *client.Call {
	return &client.Call{App: r.app, Function: r.function, Qualifier: r.qualifier, Body: input, ContentType: o.contentType, Key: o.key, Trace: o.trace}
}

func (r *remote) invoke(ctx context.Context, input []byte, o options) (output, error) {
	reply, err := r.api.Invoke(ctx, r.call(input, o))
	// The node gets the deadline in whole milliseconds, so it may report it just before ctx does.
	if deadline, ok := ctx.Deadline(); ok && errors.Is(err, ErrTimeout) && time.Until(deadline) <= time.Millisecond {
		return output{}, fmt.Errorf("%w: %w", ErrUnknownOutcome, context.DeadlineExceeded)
	}
	if err != nil {
		return output{}, translate(err)
	}
	return output{reply.Body, reply.ContentType}, statusError(reply.Status, reply.Body)
}

func (r *remote) submitAlone(ctx context.Context, id string, call encoded) (Receipt, error) {
	request := r.call(call.input, call.options)
	request.RequestID = id
	accepted, err := r.api.Submit(ctx, request, call.async)
	if accepted.Execution != "" {
		return Receipt{Execution: accepted.Execution}, nil
	}
	return Receipt{ID: accepted.ID, Duplicate: accepted.Duplicate && accepted.ID != id, Status: accepted.Status}, translate(err)
}

func (r *remote) status(ctx context.Context, id string) (*CallStatus, error) {
	return r.api.Invocation(ctx, r.app, id)
}

func (r *remote) wait(ctx context.Context, id string) (output, error) {
	call, err := r.api.WaitResponse(ctx, r.app, id)
	if err != nil {
		return output{}, err
	}
	switch call.Status {
	case wire.InvocationCancelled:
		return output{}, ErrCancelled
	case wire.InvocationFailed:
		return output{}, fmt.Errorf("%w: %w", ErrFailed, causeOf(call))
	}
	body := bytes.NewBuffer(call.Response)
	if call.Response == nil {
		if err := r.api.InvocationResult(ctx, r.app, id, body); err != nil {
			return output{}, err
		}
	}
	if call.StartedExecution { // the output would decode as an empty struct
		return output{}, fmt.Errorf("the function is durable, so the call has only started %s; see `covey execution`", body)
	}
	return output{body.Bytes(), call.ContentType}, statusError(call.HTTPStatus, body.Bytes())
}

func (r *remote) cancel(ctx context.Context, id string) error {
	return translate(r.api.CancelInvocation(ctx, r.app, id))
}

// causeOf returns why a call has failed.
func causeOf(call *wire.Invocation) error {
	var failure wire.FunctionError
	if json.Unmarshal(call.Error, &failure) == nil {
		return &Error{Type: failure.Type, Message: failure.Message}
	}
	if err := statusError(call.HTTPStatus, []byte(call.Reason)); err != nil { // the body of a failure is not kept
		return err
	}
	return errors.New(call.Reason) // it timed out or expired
}

// translate makes an error of package client match this package's.
func translate(err error) error {
	if errors.As(err, new(*client.UnknownOutcomeError)) {
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	if answer, ok := errors.AsType[*client.Error](err); ok && answer.Problem.Error != nil {
		return &Error{Type: answer.Problem.Error.Type, Message: answer.Problem.Error.Message}
	}
	return err
}

// statusError keeps a caller from taking the body of an error status for a result, as in calls between functions.
func statusError(status int, body []byte) error {
	if status < http.StatusMultipleChoices {
		return nil
	}
	return &Error{Type: fmt.Sprint("HTTP", status), Message: cmp.Or(fmt.Sprintf("%.1000s", body), http.StatusText(status))}
}
