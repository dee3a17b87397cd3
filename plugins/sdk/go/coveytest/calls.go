package coveytest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/calls"
)

// checkOptions returns the error with which a node would refuse an event's options, or nil.
func checkOptions(o calls.Options, target, qualifier string) error {
	numbered := qualifier != "" && strings.Trim(qualifier, "0123456789") == ""
	for _, group := range []string{o.Group, o.After} {
		badText := !utf8.ValidString(group) || strings.ContainsFunc(group, unicode.IsControl) || strings.Trim(group, " ") != group
		if badText || len(group) > calls.MaxGroup || slices.Contains([]string{".", ".."}, group) {
			return failure(frame.ErrorInvalid, "%.80q is not the name of a group", group)
		}
	}
	queued := strings.HasPrefix(target, "queue/") || strings.HasPrefix(target, "function/")
	switch {
	case o.Unique+o.After != "" && !strings.HasPrefix(target, "function/"):
		return failure(frame.ErrorInvalid, "unique and after are options of a call, and not of a message")
	case o.Replace && o.Unique != "":
		return failure(frame.ErrorInvalid, "a call cannot have both replace and unique")
	case !slices.Contains([]covey.Priority{"", covey.Normal, covey.High, covey.Low}, covey.Priority(o.Priority)):
		return failure(frame.ErrorInvalid, "the priority must be high, normal or low, not %.40q", o.Priority)
	case max(len(o.OrderKey), len(o.Dedup), len(o.Unique)) > calls.MaxKey:
		return failure(frame.ErrorInvalid, "a key may have %d bytes", calls.MaxKey)
	case o.Replace && o.Dedup == "":
		return failure(frame.ErrorInvalid, "replace needs an idempotency key, which says what to replace")
	case o.DelayMS < 0, o.DelayMS > calls.MaxDelayMillis:
		return failure(frame.ErrorInvalid, "a delay must be between 0 and %d ms", calls.MaxDelayMillis)
	case numbered && o.DelayMS > calls.MaxVersionDelayMillis:
		return failure(frame.ErrorInvalid, "a call of a version by its number can be delayed by at most %d ms", calls.MaxVersionDelayMillis)
	case !queued && (o.Group+o.Priority != "" || o.Replace):
		return failure(frame.ErrorInvalid, "a group, a priority and replace need a queue")
	}
	return nil
}

// call is the state of an asynchronous call. Platform.mu guards it.
type call struct {
	covey.CallStatus
	body, output []byte
	// qualifier is the version or the alias that the call has named, by default "live".
	qualifier string
	// ended is closed when the running handler has returned.
	ended chan struct{}
	// waits counts its handler's waits in progress.
	waits int
	// deleted means that its result is gone. Its group still counts it.
	deleted bool
	// followed is the value of frame.AttributeAfter, once the call no longer waits for a group.
	followed string
}

// cancel ends a waiting call, and marks a running one.
func (c *call) cancel() {
	if c.Status == "running" {
		c.Cancelling = true
		return
	}
	c.Status = "cancelled"
	c.WaitReason = ""
	c.After = ""
}

// Progress returns the values that handlers have reported, as JSON and in order.
func (p *Platform) Progress() []json.RawMessage {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.progress)
}

func (p *Platform) progressLocked(value []byte) error {
	if len(value) > frame.MaxProgress {
		return failure(frame.ErrorTooLarge, "the progress has %d bytes; the limit is %d", len(value), frame.MaxProgress)
	}
	p.progress = append(p.progress, value)
	return nil
}

func (p *Platform) submitAllLocked(r request, target string) ([]byte, error) {
	var in struct {
		Calls []struct {
			Body        []byte
			ContentType string `json:"content_type"`
			calls.Options
		}
	}
	if err := json.Unmarshal(r.body, &in); err != nil {
		return nil, failure(frame.ErrorInvalid, "%v", err)
	}
	var ids []string
	var refused, duplicates []map[string]string
	for _, c := range in.Calls {
		r := request{op: frame.OpSubmit, body: c.Body, attributes: map[string]string{}, options: map[string]string{contentType: c.ContentType}, caller: r.caller}
		reply, err := p.sendLocked(r, target, c.Options)
		if errors.Is(err, covey.ErrNotFound) {
			return nil, err
		}
		if refusal, ok := errors.AsType[*covey.Error](err); ok {
			refused = append(refused, map[string]string{"reason": refusal.Message})
		}
		if reply[frame.OptionDuplicate] != "" {
			duplicates = append(duplicates, map[string]string{"original": reply[frame.OptionID]})
		}
		ids = append(ids, reply[frame.OptionID])
	}
	return json.Marshal(map[string]any{"ids": ids, "refused": refused, "duplicates": duplicates})
}

// serveCalls serves the operations on submitted calls. A call runs when a handler waits for it or for its group.
func (p *Platform) serveCalls(ctx context.Context, r request, target string) ([]byte, error) {
	var s covey.Selector
	var id string
	switch r.op {
	case frame.OpGroup:
		s.Group = target
	case frame.OpListCalls, frame.OpCancelCalls, frame.OpRedriveCalls, frame.OpDeleteCalls:
		var err error
		if s, err = p.selector(r); err != nil {
			return nil, err
		}
	default:
		id = target
	}
	if target == "" && r.body == nil {
		return nil, failure(frame.ErrorInvalid, "%s needs the ID of a call or the name of a group", r.op)
	}
	if r.options[frame.OptionWait] != "" {
		defer p.markWaiting(r.caller.RequestID)()
		for _, c := range p.selected(r, s, id) {
			p.run(ctx, c)
		}
	}
	calls := p.selected(r, s, id)
	if id != "" && len(calls) == 0 {
		return nil, failure(frame.ErrorNotFound, "there is no call %s", id)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return answerLocked(r.op, calls)
}

// selector returns the selector in a request's body, or the error with which a node would refuse it.
func (p *Platform) selector(r request) (s covey.Selector, err error) {
	if err := json.Unmarshal(r.body, &s); err != nil {
		return s, failure(frame.ErrorInvalid, "%v", err)
	}
	if s == (covey.Selector{}) && (r.op == frame.OpCancelCalls || r.op == frame.OpDeleteCalls) {
		return s, failure(frame.ErrorInvalid, "the selector must not be empty")
	}
	if s.Function != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		_, _, err = p.functionLocked(s.Function)
	}
	return s, err
}

// markWaiting notes that the handler of a call waits for other calls, until done is called.
func (p *Platform) markWaiting(id string) (done func()) {
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if c := p.calls[id]; c != nil {
			c.waits += n
		}
	}
	add(1)
	return func() { add(-1) }
}

func answerLocked(op string, calls []*call) ([]byte, error) {
	counts := map[string]int{"total": len(calls)}
	for _, c := range calls {
		counts[c.Status]++
		switch {
		case (op == frame.OpCancel || op == frame.OpCancelCalls) && !c.Done():
			c.cancel()
			counts["affected"]++
		case op == frame.OpRedriveCalls && c.Status == "failed":
			c.Status = "waiting"
			c.Error = nil
			c.deleted = false
			counts["affected"]++
		case op == frame.OpDeleteCalls && c.Done() && !c.deleted:
			c.deleted = true
			counts["affected"]++
		}
	}
	switch {
	case op == frame.OpStatus:
		return json.Marshal(calls[0])
	case op == frame.OpListCalls:
		return json.Marshal(map[string]any{"items": calls})
	case op == frame.OpResult && calls[0].Status != "succeeded":
		return nil, failure(frame.ErrorConflict, "there is no result: the call is %s", calls[0].Status)
	case op == frame.OpResult:
		return calls[0].output, nil
	case op == frame.OpCancel && counts["affected"] == 0:
		return nil, failure(frame.ErrorNotFound, "call %s has already finished", calls[0].ID)
	}
	return json.Marshal(counts)
}

// selected returns the calls that match a selector and, unless it is empty, an ID. They are in the order of their submission.
func (p *Platform) selected(r request, s covey.Selector, id string) []*call {
	p.mu.Lock()
	defer p.mu.Unlock()
	calls := slices.SortedFunc(maps.Values(p.calls), func(a, b *call) int { return cmp.Or(cmp.Compare(len(a.ID), len(b.ID)), cmp.Compare(a.ID, b.ID)) })
	callAwaitsGroup := r.op == frame.OpGroup && r.options[frame.OptionWait] != "" && p.calls[r.caller.RequestID] != nil
	function, qualifier, _ := strings.Cut(s.Function, ":")
	differs := func(wanted, value string) bool { return wanted != "" && wanted != value }
	return slices.DeleteFunc(calls, func(c *call) bool {
		if callAwaitsGroup && (c.waits > 0 || c.After == s.Group) {
			return true // calls that wait for their own group must not wait for each other
		}
		if c.deleted && r.op != frame.OpGroup && c.Status != "failed" { // a dead letter stays
			return true
		}
		otherError := s.ErrorType != "" && (c.Error == nil || c.Error.Type != s.ErrorType)
		otherTime := c.Accepted.Before(s.Since) || !s.Until.IsZero() && !c.Accepted.Before(s.Until)
		other := differs(id, c.ID) || differs(s.Group, c.Group) || differs(s.Status, c.Status)
		otherFunction := differs(function, c.Function) || differs(qualifier, c.qualifier)
		return other || otherFunction || otherError || otherTime
	})
}

// follow runs the calls of the group for which a call waits, if any, and notes how they have ended.
func (p *Platform) follow(ctx context.Context, c *call) {
	p.mu.Lock()
	ended := frame.After{Group: c.After}
	p.mu.Unlock()
	if ended.Group == "" {
		return
	}
	members := func() []*call { return p.selected(request{op: frame.OpGroup}, covey.Selector{Group: ended.Group}, "") }
	for i := 0; i < len(members()); i++ { // a handler may add further ones
		other := members()[i]
		p.mu.Lock()
		due := other.Status == "waiting" && other.After != ended.Group
		p.mu.Unlock()
		if due {
			p.run(ctx, other)
		}
	}
	all := members()
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := map[string]uint64{}
	for _, other := range all {
		counts[other.Status]++
	}
	ended.Succeeded, ended.Failed, ended.Cancelled = counts["succeeded"], counts["failed"], counts["cancelled"]
	c.After = ""
	c.followed = ended.String()
}

// run gives a waiting call one attempt, whatever its delay, and waits for a running one. The group that the call follows runs first.
func (p *Platform) run(ctx context.Context, c *call) {
	p.follow(ctx, c)
	p.mu.Lock()
	status, ended, followed := c.Status, c.ended, c.followed
	if status == "waiting" {
		c.Status = "running"
		c.WaitReason = ""
		c.ended = make(chan struct{})
		defer close(c.ended)
	}
	p.mu.Unlock()
	if status == "running" {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	if status != "waiting" {
		return
	}
	own := covey.FromContext(ctx)
	own.RequestID = c.ID
	own.Function = c.Function
	own.Group = c.Group
	own.Attributes = nil
	if followed != "" {
		own.Attributes = map[string]string{frame.AttributeAfter: followed}
	}
	output, err := p.invoke(covey.NewContext(ctx, own), c.Function, c.body)
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.Cancelling {
		c.Status = "cancelled"
		c.Cancelling = false
		return
	}
	c.Status = "succeeded"
	c.Attempts = 1
	c.Finished = time.Now()
	c.output = output
	if raised, ok := errors.AsType[*covey.Error](err); ok {
		c.Status = "failed"
		c.Reason = raised.Error()
		c.Error = &covey.CallError{Type: raised.Type, Message: raised.Message}
	}
}
