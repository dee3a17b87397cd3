// Package durabletest drives durable executions through Lambda's API, and records from outside the
// cluster which of their steps have run. It shares no code with the engine that it checks.
package durabletest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Order is the input of test/fixtures/durable. The function carries out the fields in this order.
type Order struct {
	// Before names a step, whose result has Padding extra bytes.
	Before  string `json:",omitempty"`
	Padding int    `json:",omitempty"`
	// The execution waits for Seconds, or until the Unix millisecond Until. It fails if it resumes before Until.
	Seconds, Until int64 `json:",omitempty"`
	// Callback makes it wait for a callback.
	Callback bool `json:",omitempty"`
	// After names another step like Before.
	After string `json:",omitempty"`
}

// Refusal is an error response.
type Refusal struct {
	Status     int
	Type, Body string
}

func (r *Refusal) Error() string { return fmt.Sprintf("%d %s: %s", r.Status, r.Type, r.Body) }

// Client calls Lambda's API. Like AWS's clients, it retries unless a response has a 4xx status other than
// 429. Each attempt goes to the next endpoint, until the context is done. It is safe for concurrent use.
type Client struct {
	HTTP      *http.Client
	Endpoints []string
	Authorize func(r *http.Request, body []byte)
}

// NewClient returns a client that sends a token to the given base URLs.
func NewClient(token string, endpoints ...string) *Client {
	return &Client{
		HTTP: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256, IdleConnTimeout: 10 * time.Second}}, Endpoints: endpoints,
		Authorize: func(r *http.Request, _ []byte) { r.Header.Set("Authorization", "Bearer "+token) },
	}
}

// Path returns the path of an execution, for [Client.Do].
func Path(arn string) string { return "durable-executions/" + url.PathEscape(arn) }

// Do calls one of the durable operations with JSON. in and out may be nil.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) error {
	_, body, err := c.send(ctx, method, "/2025-12-01/"+path, http.Header{}, in)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// Start starts an execution, unless one has the name, and returns its ARN.
func (c *Client) Start(ctx context.Context, function, name string, in any) (string, error) {
	header, _, err := c.invoke(ctx, "Event", function, name, in)
	return header.Get("X-Amz-Durable-Execution-Arn"), err
}

// Run is like Start, but waits for the execution's end and returns its result or its error object.
func (c *Client) Run(ctx context.Context, function, name string, in any) ([]byte, error) {
	_, body, err := c.invoke(ctx, "RequestResponse", function, name, in)
	return body, err
}

// Execution describes an execution. EndTimestamp is in Unix seconds, and 0 while it is open.
type Execution struct {
	ARN            string `json:"DurableExecutionArn"`
	Status, Result string
	Error          struct{ ErrorType, ErrorMessage string }
	EndTimestamp   float64
}

// Get describes an execution.
func (c *Client) Get(ctx context.Context, arn string) (x Execution, err error) {
	err = c.Do(ctx, "GET", Path(arn), nil, &x)
	return x, err
}

// List returns the newest 100 executions of a function.
func (c *Client) List(ctx context.Context, function string) ([]Execution, error) {
	var page struct{ DurableExecutions []Execution }
	err := c.Do(ctx, "GET", "functions/"+url.PathEscape(function)+"/durable-executions", nil, &page)
	return page.DurableExecutions, err
}

// Suspended returns an error unless an execution's invocation has ended after starting a wait or a
// callback, and nothing has happened since. It returns the ID of the callback, if any.
func (c *Client) Suspended(ctx context.Context, arn string) (callback string, err error) {
	var page struct {
		Events []struct {
			EventType              string
			CallbackStartedDetails struct{ CallbackID string }
		}
	}
	if err := c.Do(ctx, "GET", Path(arn)+"/history?ReverseOrder=true", nil, &page); err != nil {
		return "", err
	}
	for i, e := range page.Events {
		if i > 0 && (e.EventType == "WaitStarted" || e.EventType == "CallbackStarted") {
			return e.CallbackStartedDetails.CallbackID, nil
		} else if e.EventType != "InvocationCompleted" {
			break
		}
	}
	return "", fmt.Errorf("%s is not suspended; its newest events are %v", arn, page.Events)
}

// Answer sends "succeed", "fail" or "heartbeat" to a callback. A callback that is already closed is
// no error, because an attempt whose response was lost may have closed it.
func (c *Client) Answer(ctx context.Context, callback, verb string, in any) error {
	err := c.Do(ctx, "POST", "durable-execution-callbacks/"+url.PathEscape(callback)+"/"+verb, in, nil)
	if r, ok := errors.AsType[*Refusal](err); ok && r.Type == "CallbackTimeoutException" && verb != "heartbeat" {
		return nil
	}
	return err
}

func (c *Client) invoke(ctx context.Context, kind, function, name string, in any) (http.Header, []byte, error) {
	header := http.Header{"X-Amz-Invocation-Type": {kind}, "X-Amz-Durable-Execution-Name": {name}}
	return c.send(ctx, "POST", "/2015-03-31/functions/"+url.PathEscape(function)+"/invocations", header, in)
}

func (c *Client) send(ctx context.Context, method, path string, header http.Header, in any) (_ http.Header, _ []byte, err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return nil, nil, err
		}
	}
	for attempt := 0; ; attempt++ {
		req, err := http.NewRequestWithContext(ctx, method, c.Endpoints[attempt%len(c.Endpoints)]+path, bytes.NewReader(body))
		if err != nil {
			return nil, nil, err
		}
		req.Header = header.Clone()
		c.Authorize(req, body)
		got, out, err := c.try(req)
		if r, ok := errors.AsType[*Refusal](err); err == nil || ok && r.Status < 500 && r.Status != http.StatusTooManyRequests {
			return got, out, err
		}
		select {
		case <-time.After(250 * time.Millisecond):
		case <-ctx.Done():
			return nil, nil, errors.Join(ctx.Err(), err)
		}
	}
}

func (c *Client) try(req *http.Request) (http.Header, []byte, error) {
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = &Refusal{Status: resp.StatusCode, Type: resp.Header.Get("X-Amzn-Errortype"), Body: string(body)}
	}
	return resp.Header, body, err
}
