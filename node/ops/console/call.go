package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// callData is what the page of an asynchronous call or of a queue's message shows.
type callData struct {
	App string
	wire.SurveyItem
	// Message is set on the page of a message. Call is loaded on that of a call, for a token with the invoke scope.
	Message       *wire.StoredEvent
	Call          part[wire.Invocation]
	Failures      part[[]wire.FailedAttempt]
	Input, Result part[content]
	Logs          part[logPage]
	Buttons       []button
}

// RequestID returns the ID in logs and records. That of a job's call also names its trigger.
func (d *callData) RequestID() string {
	if at := strings.LastIndexByte(d.ID, '@'); at > 0 && d.Message == nil && !strings.HasPrefix(d.Queue, "async/") {
		return d.ID[:at]
	}
	return d.ID
}

// Live reports whether it waits or runs.
func (d *callData) Live() bool { return d.Queue != "" && d.Status != "failed" }

// QueueLink leads to its queue.
func (d *callData) QueueLink() string {
	return link(append([]string{"queues", d.App}, strings.SplitN(d.Queue, "/", 2)...)...)
}

// counted returns how many of the attempts that count towards its limit have failed.
func (d *callData) counted() uint32 {
	if d.Status == "running" || d.Status == "succeeded" {
		return max(d.Attempts, 1) - 1
	}
	return d.Attempts
}

// Earlier returns how many of the listed attempts no longer count towards its limit, because a redrive has reset their numbers.
func (d *callData) Earlier() int {
	n := len(d.Failures.V)
	for below := d.counted() + 1; n > 0 && d.Failures.V[n-1].Attempt < below; n-- {
		below = d.Failures.V[n-1].Attempt
	}
	return n
}

// AllAttempts includes the earlier ones.
func (d *callData) AllAttempts() int { return d.Earlier() + int(d.Attempts) }

// NumberOf returns that of a listed attempt among all.
func (d *callData) NumberOf(i int) int {
	if i < d.Earlier() {
		return i + 1
	}
	return d.Earlier() + int(d.Failures.V[i].Attempt)
}

// Forgotten returns how many failed attempts no node remembers.
func (d *callData) Forgotten() int {
	failed := int(d.counted())
	if d.Status == "cancelled" { // its last attempt may have been stopped
		failed--
	}
	return max(failed+d.Earlier()-len(d.Failures.V), 0)
}

// Progress returns the JSON that the handler has reported, without the API's escapes.
func (d *callData) Progress() string {
	text := jsontext.Value(slices.Clone(d.Call.V.Progress))
	_ = text.Format() // an error leaves it unchanged
	return string(text)
}

// Execution returns the name of the execution whose failure a dead letter reports, or "".
func (d *callData) Execution() string {
	var letter struct {
		Execution string `json:"execution"`
	}
	if d.Message != nil && strings.HasPrefix(d.Queue, "run/") {
		_ = json.Unmarshal(d.Message.Content(), &letter) // the queue's other messages have no body
	}
	return letter.Execution
}

// appPath returns a path of the API.
func appPath(app string, segments ...string) string {
	path := "/v1/apps/" + url.PathEscape(app)
	for _, s := range segments {
		path += "/" + url.PathEscape(s)
	}
	return path
}

func payloadPath(app, kind, name, seq string) string {
	return appPath(app, "backlog", kind, name, "messages", seq)
}

// findCall returns an asynchronous call, also to a token that may only read.
func (r *request) findCall(ctx context.Context, app, id string) (wire.SurveyItem, error) {
	if id == "" {
		return wire.SurveyItem{}, notFound("the address names no call")
	}
	found, err := r.api.Survey(ctx, app, wire.SurveyQuery{Selector: wire.Selector{ID: id}})
	if err != nil {
		return wire.SurveyItem{}, err
	}
	if len(found.Items) == 0 {
		return wire.SurveyItem{}, notFound("app %s has no call %.200s, or its result has expired; for a call of another app, choose that app first", app, id)
	}
	return found.Items[0], nil
}

// findMessage returns a live message or a dead letter.
func (r *request) findMessage(ctx context.Context, app, kind, name string, seq uint64) (*wire.StoredEvent, error) {
	for _, dead := range []bool{false, true} {
		found, err := r.api.Browse(ctx, app, kind, name, client.BrowseQuery{Dead: dead, After: max(seq, 1) - 1, Max: 1})
		if err != nil {
			return nil, err
		}
		if len(found.Items) > 0 && found.Items[0].Seq == seq {
			return &found.Items[0], nil
		}
	}
	return nil, notFound("message %d has left %s/%s: it is done, or was retried or deleted", seq, kind, name)
}

func call(r *request) (*page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	d := &callData{App: r.PathValue("app")}
	var err error
	if d.SurveyItem, err = r.findCall(ctx, d.App, r.params.Get("id")); err != nil {
		return nil, err
	}
	list := work{App: d.App, Params: params{"status": {d.Status}}, scopes: r.scopes, back: to(link("calls", d.App), "id", d.ID)}
	list.Query.Selector.Status = d.Status
	d.Buttons = list.ItemButtons(d.SurveyItem)
	if r.scopes.Invoke {
		load(r, &d.Call, func(ctx context.Context) (wire.Invocation, error) { return value(r.api.Invocation(ctx, d.App, d.ID)) })
	}
	if r.scopes.Invoke && d.Status == "succeeded" {
		r.preview(&d.Result, appPath(d.App, "invocations", d.ID, "result"), to(link("calls", d.App, "result"), "id", d.ID))
	}
	p := d.page(r, "call")
	p.Section = "Calls"
	p.Command = covey("invocation show").flags("app", d.App).operand(d.ID)
	return p, nil
}

func message(r *request) (*page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	app, kind, name := r.PathValue("app"), r.PathValue("kind"), r.PathValue("name")
	m, err := r.findMessage(ctx, app, kind, name, params{"seq": {r.PathValue("seq")}}.number("seq"))
	if err != nil {
		return nil, err
	}
	d := &callData{App: app, Message: m, SurveyItem: wire.SurveyItem{
		ID: m.ID, Status: wire.InvocationWaiting, Queue: kind + "/" + name, Seq: m.Seq, Group: m.Group, Priority: m.Priority, Attempts: m.Attempt, Reason: m.Reason, Accepted: m.Time, Next: m.NotBefore,
	}}
	list := "queue peek"
	switch m.State {
	case "dead":
		d.Status, list = "failed", "dlq list"
	case "leased":
		d.Status = "running"
	case "delayed":
		d.Attempts--
		d.WaitReason = wire.WaitDelayed
		if m.Reason != "" {
			d.WaitReason = wire.WaitRetrying
		}
	default:
		d.Attempts--
	}
	siblings := work{App: app, Params: params{"status": {d.Status}}, scopes: r.scopes, back: d.QueueLink()}
	siblings.Query = wire.SurveyQuery{Queue: d.Queue, Selector: wire.Selector{Status: d.Status}}
	d.Buttons = siblings.ItemButtons(d.SurveyItem)
	p := d.page(r, "message")
	p.Section = "Queues"
	p.Command = covey(list, d.Queue).flags("app", app, "after", m.Seq-1, "limit", 1)
	return p, nil
}

// page loads what calls and messages have in common.
func (d *callData) page(r *request, noun string) *page {
	if kind, name, queued := strings.Cut(d.Queue, "/"); queued && !refreshes(r.Request) { // an input does not change
		seq := fmt.Sprint(d.Seq)
		r.preview(&d.Input, payloadPath(d.App, kind, name, seq), link("queues", d.App, kind, name, seq, "payload"))
	}
	load(r, &d.Failures, func(ctx context.Context) ([]wire.FailedAttempt, error) {
		return r.api.FailedAttempts(ctx, d.App, d.RequestID())
	})
	r.logs(&d.Logs, wire.LogQuery{App: d.App, Function: d.Function, RequestID: d.RequestID(), Tail: shownLines})
	r.loading.Wait()
	subject := fmt.Sprintf("This %s of %s", noun, cmp.Or(d.Function, d.Queue))
	p := &page{template: "call", Data: d, Title: fmt.Sprintf("%s is %s.", subject, d.Status)}
	switch {
	case d.Status == "failed":
		p.Title, p.Tone = fmt.Sprintf("%s failed after %s.", subject, plural(d.AllAttempts(), "attempt")), "bad"
	case d.WaitReason == wire.WaitRetrying:
		p.Title, p.Tone = fmt.Sprintf("%s is waiting for a retry after %s.", subject, plural(d.AllAttempts(), "attempt")), "warn"
	case d.Call.V.After != "":
		p.Title = fmt.Sprintf("%s is waiting for the group “%s” to finish.", subject, visible(d.Call.V.After))
	case d.WaitReason == wire.WaitDelayed:
		p.Title = subject + " is waiting, because its sender has delayed it."
	case d.Cancelling:
		p.Title = subject + " is running, and ends as cancelled once its handler has stopped."
	case d.Status == "succeeded":
		p.Title = subject + " succeeded."
	case d.Status == "cancelled":
		p.Title = subject + " was cancelled."
	}
	return p
}

func downloadResult(r *request) (*page, error) {
	return r.download(appPath(r.PathValue("app"), "invocations", r.params.Get("id"), "result"), "result"), nil
}

func downloadPayload(r *request) (*page, error) {
	return r.download(payloadPath(r.PathValue("app"), r.PathValue("kind"), r.PathValue("name"), r.PathValue("seq")), "input"), nil
}
