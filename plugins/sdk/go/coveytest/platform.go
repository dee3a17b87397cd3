// Package coveytest is a platform in memory, for testing Go handlers without a node. It has queues, topics,
// buses, streams, tables, buckets and other functions, and serves both Go packages:
//
//	p := coveytest.New("table/orders", "queue/shipping")
//	ctx := covey.WithPlatform(t.Context(), p.Call)      // or grpcplugin.WithPlatform
//	_, err := handler(ctx, order)
//	sent := p.Events("queue/shipping")
//
// The same contract tests run against it and against a real node. It has no triggers, permissions or quotas:
// events are only recorded. An asynchronous call runs, once, when a handler waits for it or for its group.
package coveytest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/calls"
)

const (
	// contentType is the attribute in which a [covey.Platform] gets and returns it.
	contentType = "covey-content-type"
	// dedupWindow is how long an event's deduplication id counts.
	dedupWindow = 10 * time.Minute
)

// Platform holds the sources and functions of one app. It is safe for concurrent use. It reads the
// time from package time, so items expire in the fake time of testing/synctest too.
type Platform struct {
	mu        sync.Mutex
	functions map[string]Handler
	events    map[string][]Event // by source, or "function/NAME"
	stores    map[string]*store
	calls     map[string]*call                     // by ID
	schedules map[string]map[string]calls.Schedule // by function and key
	progress  []json.RawMessage
	serial    uint64 // the latest revision or id
}

// Handler stands in for another function. Its error reaches the caller as that of a deployed function would.
type Handler func(ctx context.Context, payload []byte) ([]byte, error)

// Event is an event that a handler has sent, or an asynchronous call that it has made.
type Event struct {
	ID, Key, ContentType string
	Body                 []byte
	Attributes           map[string]string
	Delay                time.Duration
	Group, Dedup         string
	Unique, After        string
	// Priority is empty if it is normal.
	Priority covey.Priority
	Replace  bool
	// ReplacedBy is the ID of the event that has taken this one's place.
	ReplacedBy string

	sent time.Time
}

// New returns a platform with empty sources, named as in covey.yaml: "queue/NAME", "topic/NAME", "bus/NAME",
// "stream/NAME", "table/NAME" or "bucket/NAME". As on a node, a call that names any other fails with
// [covey.ErrNotFound]. New panics for another kind.
func New(sources ...string) *Platform {
	p := &Platform{functions: map[string]Handler{}, events: map[string][]Event{}, stores: map[string]*store{}, calls: map[string]*call{}}
	p.schedules = map[string]map[string]calls.Schedule{}
	for _, name := range sources {
		switch kind, _, _ := strings.Cut(name, "/"); {
		case isStore(kind):
			p.stores[name] = newStore(kind)
		case isSource(kind):
			p.events[name] = nil
		default:
			panic(fmt.Sprintf("coveytest: %q is not KIND/NAME, as in table/orders", name))
		}
	}
	return p
}

func isStore(kind string) bool { return kind == "table" || kind == "bucket" }

func isSource(kind string) bool {
	return slices.Contains([]string{"queue", "topic", "bus", "stream"}, kind)
}

// AddTypedTable adds a table with a partition key and an optional sort key. Each is an attribute's
// name, which ":number" may follow.
func (p *Platform) AddTypedTable(name string, key ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := newStore("table")
	s.key = key
	p.stores["table/"+name] = s
}

// AddFunction lets handlers call a function. It serves all versions and aliases of the name.
func (p *Platform) AddFunction(name string, h Handler) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.functions[name] = h
}

// Events returns what has been sent to a source, in order. For "function/NAME", it returns the asynchronous calls.
func (p *Platform) Events(source string) []Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.events[source])
}

// request is a host call, whose attributes are divided into the operation's options and the user's own.
type request struct {
	op                  string
	options, attributes map[string]string
	body                []byte
	// caller is the call whose handler makes the request.
	caller covey.Invocation
}

// Call serves a host call. It is a [covey.Platform], and also suits grpcplugin.WithPlatform. It blocks
// only while an invoked function runs.
func (p *Platform) Call(ctx context.Context, op, target string, attributes map[string]string, payload []byte) ([]byte, map[string]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	r := request{op: op, options: map[string]string{}, attributes: map[string]string{}, body: bytes.Clone(payload), caller: covey.FromContext(ctx)}
	for name, value := range attributes {
		if strings.HasPrefix(name, frame.OptionPrefix) {
			r.options[name] = value
		} else {
			r.attributes[name] = value
		}
	}
	switch op {
	case frame.OpInvoke:
		output, err := p.invoke(ctx, target, r.body)
		return output, nil, err
	case frame.OpStatus, frame.OpResult, frame.OpCancel, frame.OpGroup, frame.OpListCalls, frame.OpCancelCalls, frame.OpRedriveCalls, frame.OpDeleteCalls:
		output, err := p.serveCalls(ctx, r, target)
		return output, nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch op {
	case frame.OpSubmit, frame.OpSend:
		var o calls.Options
		for name, value := range r.options {
			if _, err := o.Set(name, value); err != nil {
				return nil, nil, failure(frame.ErrorInvalid, "%s: %v", name, err)
			}
		}
		reply, err := p.sendLocked(r, target, o)
		return nil, reply, err
	case frame.OpSubmitAll:
		output, err := p.submitAllLocked(r, target)
		return output, nil, err
	case frame.OpSchedule, frame.OpUnschedule, frame.OpListSchedules:
		output, err := p.serveSchedulesLocked(r, target)
		return output, nil, err
	case frame.OpProgress:
		return nil, nil, p.progressLocked(r.body)
	case frame.OpGet, frame.OpPut, frame.OpDelete, frame.OpList, frame.OpUpload, frame.OpAbort:
		kind, rest, _ := strings.Cut(target, "/")
		name, key, _ := strings.Cut(rest, "/")
		if !isStore(kind) {
			return nil, nil, failure(frame.ErrorInvalid, "%s takes a table or a bucket, not %q", op, target)
		}
		s := p.stores[kind+"/"+name]
		if s == nil {
			errorType := frame.ErrorNotFound
			if r.options[frame.OptionStrict] == "true" {
				errorType = frame.ErrorInvalid
			}
			return nil, nil, failure(errorType, "there is no %s %s; pass it to coveytest.New", kind, name)
		}
		p.serial++
		return s.serve(r, key, p.serial)
	}
	return nil, nil, failure(frame.ErrorUnknownOperation, "there is no host call %q here", op)
}

func failure(errorType, format string, args ...any) error {
	return &covey.Error{Type: errorType, Message: fmt.Sprintf(format, args...), Platform: true}
}

func (p *Platform) functionLocked(target string) (name string, _ Handler, _ error) {
	name, _, _ = strings.Cut(target, ":")
	if p.functions[name] == nil {
		return name, nil, failure(frame.ErrorNotFound, "there is no function %s; add it with AddFunction", name)
	}
	return name, p.functions[name], nil
}

func (p *Platform) invoke(ctx context.Context, target string, payload []byte) ([]byte, error) {
	p.mu.Lock()
	_, h, err := p.functionLocked(target)
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	output, err := h(ctx, payload)
	if err == nil {
		return output, nil
	}
	// Only a type and a message cross to another process.
	failed := &covey.Error{Type: "Error", Message: err.Error()}
	var typed interface{ Typed() (string, string) }
	if errors.As(err, &typed) {
		failed.Type, failed.Message = typed.Typed()
	}
	return nil, failed
}

func (p *Platform) sendLocked(r request, target string, o calls.Options) (map[string]string, error) {
	_, qualifier, _ := strings.Cut(target, ":")
	kind, _, _ := strings.Cut(target, "/")
	_, exists := p.events[target]
	switch {
	case r.op == frame.OpSubmit:
		name, _, err := p.functionLocked(target)
		if err != nil {
			return nil, err
		}
		target = "function/" + name
	case !isSource(kind):
		return nil, failure(frame.ErrorInvalid, "send takes a queue, topic, bus or stream, not %q", target)
	case !exists:
		return nil, failure(frame.ErrorNotFound, "there is no %s; pass it to coveytest.New", target)
	}
	inherits := (r.op == frame.OpSubmit || kind == "queue") && !strings.Contains(target, "@")
	if inherits && o.Group == "" && !o.NoGroup {
		o.Group = r.caller.Group
	}
	if covey.Priority(o.Priority) == covey.Normal {
		o.Priority = ""
	}
	if err := checkOptions(o, target, qualifier); err != nil {
		return nil, err
	}
	e := Event{
		Key: o.OrderKey, ContentType: r.options[contentType], Body: r.body, Attributes: r.attributes, Delay: time.Duration(o.DelayMS) * time.Millisecond,
		Dedup: o.Dedup, Group: o.Group, Priority: covey.Priority(o.Priority), Replace: o.Replace, Unique: o.Unique, After: o.After, sent: time.Now(),
	}
	at := slices.IndexFunc(p.events[target], func(earlier Event) bool {
		c := p.calls[earlier.ID]
		freed := c != nil && (c.Status == "cancelled" || c.Cancelling) || time.Since(earlier.sent) >= dedupWindow
		return e.Dedup != "" && !e.Replace && earlier.Dedup == e.Dedup && !freed
	})
	if at < 0 && e.Unique != "" {
		at = slices.IndexFunc(p.events[target], func(earlier Event) bool {
			c := p.calls[earlier.ID]
			return earlier.Unique == e.Unique && !c.Done() && !c.Cancelling
		})
	}
	reply := map[string]string{}
	if at >= 0 && r.op == frame.OpSubmit {
		reply[frame.OptionDuplicate] = "true"
	}
	if at < 0 {
		p.serial++
		e.ID = fmt.Sprint("event-", p.serial)
		at = len(p.events[target])
		p.addLocked(target, qualifier, e)
	}
	reply[frame.OptionID] = p.events[target][at].ID
	reply[frame.OptionPosition] = strconv.Itoa(at + 1)
	return reply, nil
}

// addLocked records an event, and lets it replace the waiting ones with its key if it asks for that.
func (p *Platform) addLocked(target, qualifier string, e Event) {
	for i := range p.events[target] {
		earlier := &p.events[target][i]
		c := p.calls[earlier.ID]
		waits := earlier.ReplacedBy == "" && (c == nil || c.Status == "waiting")
		if !e.Replace || earlier.Dedup != e.Dedup || !waits {
			continue
		}
		earlier.ReplacedBy = e.ID
		if c != nil {
			c.cancel()
			c.ReplacedBy = e.ID
		}
	}
	p.events[target] = append(p.events[target], e)
	if function, ok := strings.CutPrefix(target, "function/"); ok {
		p.calls[e.ID] = &call{body: e.Body, qualifier: cmp.Or(qualifier, "live"), CallStatus: covey.CallStatus{
			ID: e.ID, Function: function, Status: "waiting", Group: e.Group, Priority: e.Priority, Key: e.Key, After: e.After, Accepted: e.sent,
		}}
		if e.Delay > 0 || e.After != "" {
			p.calls[e.ID].WaitReason = "delayed"
		}
	}
}

// number parses an integer option, or returns otherwise if it is missing.
func (r request) number(name string, otherwise int64) (int64, error) {
	if r.options[name] == "" {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(r.options[name], 10, 64)
	if err != nil || n < 0 {
		return 0, failure(frame.ErrorInvalid, "%s must be a non-negative integer, not %q", name, r.options[name])
	}
	return n, nil
}
