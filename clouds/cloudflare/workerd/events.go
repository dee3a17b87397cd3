package workerd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// maxReply bounds an answer of the engine that the host reads whole.
const maxReply = 32 << 20

// outcome is the engine's result of an event.
type outcome struct {
	Outcome string

	AckAll        bool
	ExplicitAcks  []string
	RetryBatch    retry
	RetryMessages []retry
}

// retry is a handler's request to get a message, or all, again.
type retry struct {
	MsgID        string
	Retry        bool // only for all
	DelaySeconds *int
}

// failure is an item of a partial batch response.
type failure struct {
	ID           string `json:"itemIdentifier"`
	DelaySeconds *int   `json:"delaySeconds,omitempty"`
}

// handle runs a call that is no route's request.
func (h *host) handle(ctx context.Context, payload []byte, _ io.Writer) ([]byte, error) {
	call := covey.FromContext(ctx)
	trigger := call.Attributes[asserted.Trigger]
	worker := "worker:" + cmp.Or(h.bundle.Triggers[trigger], h.bundle.Workers[0].Name)
	var batch sqsEvent
	switch {
	case call.Attributes[asserted.SQL] != "":
		return h.serveSQL(ctx, call.Attributes[asserted.SQL], payload)
	case call.Attributes[asserted.Scheduled] != "":
		return nil, h.runSchedule(ctx, worker, call.Attributes[asserted.Scheduled], payload)
	case h.bundle.Triggers[trigger] != "" && json.Unmarshal(payload, &batch) == nil && len(batch.Records) > 0:
		return h.consume(ctx, worker, batch)
	}
	return h.fetch(ctx, call, payload)
}

// runSchedule calls a Worker's scheduled handler. The trigger's input has the expression as Wrangler's file spells it.
func (h *host) runSchedule(ctx context.Context, worker, scheduled string, input []byte) error {
	var run struct {
		Cron string `json:"cron"`
		Time string `json:"time"`
	}
	_ = json.Unmarshal(input, &run) // a trigger of the owner's may have any input
	run.Time = scheduled
	var result outcome
	if err := h.post(ctx, worker, "/scheduled", run, &result); err != nil {
		return err
	} else if result.Outcome != "ok" {
		return covey.Errorf("WorkerFailed", "the scheduled handler has ended with the outcome %s; see `covey logs`", result.Outcome)
	}
	return nil
}

// sqsEvent is what the host reads of a batch in the format lambda, which alone has the attempts of each message.
type sqsEvent struct {
	Records []struct {
		MessageID, Body, EventSourceARN string
		Attributes                      struct {
			SentTimestamp           int64 `json:",string"`
			ApproximateReceiveCount int   `json:",string"`
		}
		MessageAttributes map[string]struct{ StringValue string }
	}
}

// consume calls a Worker's queue handler, and returns the messages to retry.
func (h *host) consume(ctx context.Context, worker string, batch sqsEvent) ([]byte, error) {
	var messages []map[string]any
	for _, r := range batch.Records {
		messages = append(messages, map[string]any{
			"id": r.MessageID, "time": r.Attributes.SentTimestamp, "attempts": r.Attributes.ApproximateReceiveCount,
			"body": r.Body, "format": formatOf(r.MessageAttributes[formatAttribute].StringValue, r.Body),
		})
	}
	source := batch.Records[0].EventSourceARN
	var result outcome
	if err := h.post(ctx, worker, "/queue", map[string]any{"queue": source[strings.LastIndex(source, ":")+1:], "messages": messages}, &result); err != nil {
		return nil, err
	}
	failures := []failure{}
	for _, r := range batch.Records {
		if result.retries(r.MessageID) {
			failures = append(failures, failure{ID: r.MessageID, DelaySeconds: result.delay(r.MessageID)})
		}
	}
	return encode(map[string]any{"batchItemFailures": failures}), nil
}

// retries applies Cloudflare's rule: a call for one message wins over one for the batch, and that over an exception.
func (o *outcome) retries(id string) bool {
	switch {
	case slices.Contains(o.ExplicitAcks, id):
		return false
	case slices.ContainsFunc(o.RetryMessages, func(m retry) bool { return m.MsgID == id }), o.RetryBatch.Retry:
		return true
	}
	return !o.AckAll && o.Outcome != "ok"
}

// delay returns the seconds that the handler has asked for, by the same rule. Nil leaves them to the consumer's retry_delay.
func (o *outcome) delay(id string) *int {
	if i := slices.IndexFunc(o.RetryMessages, func(m retry) bool { return m.MsgID == id }); i >= 0 {
		return o.RetryMessages[i].DelaySeconds
	}
	return o.RetryBatch.DelaySeconds
}

// fetch sends any other call to the first Worker, as a web app would get it.
func (h *host) fetch(ctx context.Context, call covey.Invocation, payload []byte) ([]byte, error) {
	target := url.URL{Scheme: "http", Host: cmp.Or(call.Attributes[asserted.Host], "localhost"), RawQuery: call.Attributes[asserted.Query]}
	target.Opaque = "/" + strings.TrimLeft(call.Attributes[asserted.Path], "/")
	request, err := http.NewRequestWithContext(ctx, cmp.Or(call.Attributes[asserted.Method], http.MethodPost), "http://localhost", bytes.NewReader(payload))
	if err != nil {
		return nil, err
	}
	request.URL = &target
	request.Host = target.Host
	for name, value := range call.Attributes {
		if name, ok := strings.CutPrefix(name, asserted.HeaderPrefix); ok && !strings.HasPrefix(strings.ToLower(name), "cf-") {
			request.Header.Set(name, value)
		}
	}
	for name, value := range map[string]string{
		"Content-Type": call.ContentType, "Cf-Connecting-Ip": call.Attributes[asserted.Remote], "X-Covey-Trigger": call.Attributes[asserted.Trigger],
	} {
		if value != "" {
			request.Header.Set(name, value)
		}
	}
	response, body, err := exchange(h.web, request)
	if err != nil {
		return nil, err
	} else if response.StatusCode >= http.StatusInternalServerError {
		return nil, covey.Errorf(fmt.Sprint("HTTP", response.StatusCode), "%.1000s", body)
	}
	covey.SetStatus(ctx, response.StatusCode)
	covey.SetContentType(ctx, response.Header.Get("Content-Type"))
	return body, nil
}

// post sends JSON to events.js, for one of its bindings.
func (h *host) post(ctx context.Context, binding, path string, in, out any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://covey"+path, bytes.NewReader(encode(in)))
	if err != nil {
		return err
	}
	request.Header.Set("Covey-Binding", url.PathEscape(binding))
	response, body, err := exchange(h.events, request)
	if err != nil {
		return err
	} else if json.Unmarshal(body, out) != nil {
		return covey.Errorf("EngineFailed", "the engine has answered with status %d: %.500s; see `covey logs`", response.StatusCode, body)
	}
	return nil
}

func exchange(client *http.Client, request *http.Request) (*http.Response, []byte, error) {
	response, err := client.Do(request)
	if err != nil && request.Context().Err() == nil { // the node knows this type
		return nil, nil, covey.Errorf("EngineExited", "the engine has dropped the call (%v); see `covey logs`", err)
	} else if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxReply+1))
	if len(body) > maxReply {
		return nil, nil, covey.Errorf(frame.ErrorResponseTooLarge, "the response exceeds the limit of %d MiB; put the data in a bucket, or use a route", maxReply>>20)
	}
	return response, body, err
}

func encode(value any) []byte {
	text, _ := json.Marshal(value) // the host's own values always encode
	return text
}
