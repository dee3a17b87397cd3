package durable

import (
	"crypto/subtle"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Lambda's limits.
const (
	// maxUpdates is the largest batch that the SDKs send.
	maxUpdates = 250
	// maxResult limits the result of a step or a context, and an error object.
	maxResult = 256 << 10
	// maxMessage limits the input and the result of a chained call, and the result of a callback.
	maxMessage = 1 << 20
	// maxWaitSeconds is 366 days.
	maxWaitSeconds, maxCallbackSeconds = 31_622_400, 99_999_999
)

// The actions of an update.
const (
	actionStart   = "START"
	actionSucceed = "SUCCEED"
	actionFail    = "FAIL"
	actionRetry   = "RETRY"
	actionCancel  = "CANCEL"
)

// actions lists what a function may do with each type of operation.
var actions = map[string][]string{
	TypeExecution: {actionSucceed, actionFail},
	TypeContext:   {actionStart, actionSucceed, actionFail},
	TypeStep:      {actionStart, actionSucceed, actionFail, actionRetry},
	TypeWait:      {actionStart, actionCancel},
	TypeCallback:  {actionStart},
	TypeInvoke:    {actionStart},
}

// Checkpoint is the body of Lambda's CheckpointDurableExecution.
type Checkpoint struct {
	CheckpointToken string
	// ClientToken, if set, makes a repetition of the last checkpoint harmless.
	ClientToken string
	Updates     []Update
	// IgnoresRevocation means that the SDK would run the next step without a token. It gets ErrToken
	// instead, although the batch has been applied.
	IgnoresRevocation bool `json:"-"`
}

// NewCheckpoint returns an empty checkpoint of the SDK with the given User-Agent.
func NewCheckpoint(agent string) *Checkpoint {
	return &Checkpoint{IgnoresRevocation: strings.Contains(agent, "aws-sdk-js")}
}

// Receipt is the response to a [Checkpoint].
type Receipt struct {
	CheckpointToken   string `json:",omitempty"`
	NewExecutionState Page
}

// Update is Lambda's OperationUpdate: one action on one operation.
type Update struct {
	ID                          string `json:"Id"`
	ParentID                    string `json:"ParentId"`
	Name, Type, SubType, Action string
	Payload                     *string
	Error                       *Failure

	ContextOptions       struct{ ReplayChildren bool }
	StepOptions          struct{ NextAttemptDelaySeconds seconds }
	WaitOptions          struct{ WaitSeconds seconds }
	CallbackOptions      struct{ TimeoutSeconds, HeartbeatTimeoutSeconds seconds }
	ChainedInvokeOptions struct {
		FunctionName string
		TenantID     string `json:"TenantId"`
	}
}

// seconds is a duration in an update. The JavaScript SDK passes fractions on.
type seconds float64

// whole rounds up.
func (s seconds) whole() int64 { return int64(math.Ceil(float64(s))) }

// resolver returns the function of a chained call, and the reason if it cannot be called.
type resolver func(caller *durablepb.Execution, name string) (*durablepb.Target, *Failure)

// validate checks what does not depend on the execution.
func (q *Checkpoint) validate() error {
	if len(q.Updates) > maxUpdates || !isText(q.ClientToken, maxName) {
		return fmt.Errorf("%w: a checkpoint may have %d updates, and its ClientToken %d ASCII characters", ErrConstraint, maxUpdates, maxName)
	}
	for i := range q.Updates {
		if err := q.Updates[i].validate(); err != nil {
			return fmt.Errorf("%w in update %d (%.64q): %w", ErrConstraint, i+1, q.Updates[i].Name, err)
		}
	}
	return nil
}

// size estimates what the batch adds to a history.
func (q *Checkpoint) size() (bytes int64) {
	for i := range q.Updates {
		u := &q.Updates[i]
		bytes += events.EntryOverhead + u.Error.payload().GetSize()
		if u.Payload != nil {
			bytes += int64(len(*u.Payload))
		}
	}
	return bytes
}

func (u *Update) validate() error {
	var p errdefs.Problems
	p.Check(isWord(u.ID, maxName) && (u.ParentID == "" || isWord(u.ParentID, maxName)), "Id and ParentId must have 1 to 64 letters, digits, '-' and '_'")
	p.Check(u.SubType == "" || isWord(u.SubType, 32), "SubType must have 1 to 32 letters, digits, '-' and '_'")
	chain := u.ChainedInvokeOptions
	callback := u.CallbackOptions
	p.Check(isText(u.Name, 256) && isText(chain.FunctionName, 256) && isText(chain.TenantID, 256), "Name, FunctionName and TenantId must have at most 256 ASCII characters")
	p.Check(actions[u.Type] != nil, "Type %.20q is unknown", u.Type)
	p.Check(u.Action == actionCancel || slices.Contains(actions[TypeStep], u.Action), "Action %.20q is unknown", u.Action)
	within := func(name string, s seconds, least, most int64) {
		p.Check(s > seconds(least-1) && s <= seconds(most), "%s is %v; it must be %d to %d", name, s, least, most)
	}
	switch {
	case u.Type == TypeStep && u.Action == actionRetry:
		within("NextAttemptDelaySeconds", u.StepOptions.NextAttemptDelaySeconds, 1, maxWaitSeconds)
	case u.Type == TypeWait && u.Action == actionStart:
		within("WaitSeconds", u.WaitOptions.WaitSeconds, 1, maxWaitSeconds)
	case u.Type == TypeCallback:
		within("TimeoutSeconds", callback.TimeoutSeconds, 0, maxCallbackSeconds)
		within("HeartbeatTimeoutSeconds", callback.HeartbeatTimeoutSeconds, 0, maxCallbackSeconds)
	}
	return p.Err()
}

// isText reports whether text has at most limit printable ASCII characters.
func isText(text string, limit int) bool {
	return len(text) <= limit && !strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' })
}

// token returns the token that an invocation has after some checkpoints.
func token(inv *durablepb.Invocation, checkpoints uint32) string {
	return fmt.Sprintf("%.24s%08x", inv.GetSecret(), checkpoints)
}

// holds reports whether the current invocation had the token, ago checkpoints earlier.
func (s snapshot) holds(given string, ago uint32) bool {
	inv := s.head.GetInvocation()
	return inv != nil && subtle.ConstantTimeCompare([]byte(given), []byte(token(inv, inv.Checkpoints-ago))) == 1
}

// checkpoint applies a valid batch. It returns how many entries the function had seen before.
func (c *change) checkpoint(q *Checkpoint, resolve resolver) (seen uint32, err error) {
	inv := c.head.Invocation
	if q.ClientToken != "" && q.ClientToken == inv.GetClientToken() && c.holds(q.CheckpointToken, 1) {
		return inv.SeenBefore, nil
	}
	if !c.holds(q.CheckpointToken, 0) || inv.Revoked {
		return 0, ErrToken
	}
	if inv.Held && q.IgnoresRevocation && c.beforeCall(q.Updates) { // the next invocation sends the batch again
		inv.Revoked = true
		return inv.Seen, nil
	}
	last := make(map[string]string, len(q.Updates)) // each operation's action
	for i := range q.Updates {
		u := &q.Updates[i]
		before := last[u.ID]
		startsThenEnds := before == actionStart && u.Action != actionStart && u.Action != actionCancel
		switch {
		case c.ended():
			err = invalid("an EXECUTION update must be the last of its batch")
		case before != "" && !startsThenEnds:
			err = invalid("a batch may update an operation twice only to start and end a STEP or a CONTEXT")
		default:
			err = c.judge(u)
		}
		if err == nil {
			err = c.update(u, resolve)
		}
		last[u.ID] = u.Action
		if err != nil {
			return 0, fmt.Errorf("%s %s %s (%q): %w", u.Action, u.Type, u.ID, u.Name, err)
		}
	}
	inv.Checkpoints++
	inv.ClientToken = q.ClientToken
	inv.SeenBefore = inv.Seen
	inv.Seen = c.head.Entries
	inv.Yield = inv.Yield || c.head.Status == Pausing || c.now-inv.StartMs >= yieldAfter.Milliseconds()
	if inv.Yield {
		// Until JavaScript has the hold, another promise can begin a step while this batch is on its way.
		mayBegin := q.IgnoresRevocation && !inv.Held
		inv.Revoked = !mayBegin && c.betweenSteps(q.Updates)
		inv.Held = true
		c.head.Runnable = true
	}
	return inv.SeenBefore, nil
}

// update applies one update.
func (c *change) update(u *Update, resolve resolver) error {
	result := optional(u.Payload)
	failure := u.Error.payload()
	limit := int64(maxResult)
	if u.Type == TypeInvoke {
		limit = maxMessage
	}
	switch {
	case !slices.Contains(actions[u.Type], u.Action):
		return invalid("the actions of this type are %s", strings.Join(actions[u.Type], ", "))
	case u.Action == actionSucceed && failure != nil, u.Action == actionFail && result != nil:
		return invalid("a success cannot have an Error, nor a failure a Payload")
	case u.Type == TypeExecution:
		inv := c.head.Invocation
		c.end(outcomeOf(u.Action), c.now, result, u.Error)
		c.recordInvocation(inv, nil)
		return nil
	case result.GetSize() > limit || failure.GetSize() > maxResult:
		return invalid("its payload has %d bytes, and the limit is %d; keep large data in a bucket", max(result.GetSize(), failure.GetSize()), limit)
	}
	op, err := c.operationOf(u)
	if op == nil {
		return err
	} else if u.Action == actionStart {
		c.start(op, u, resolve)
		return nil
	}
	op.Result = result
	op.Error = failure
	op.ReplayChildren = u.ContextOptions.ReplayChildren
	c.head.Failures = 0
	if u.Type == TypeStep {
		op.Attempt++
	}
	if u.Action != actionRetry {
		c.transition(op, outcomeOf(u.Action), c.now)
		return nil
	}
	attempt := Failed
	if failure == nil { // a condition was checked, and is not true yet
		attempt = Succeeded
	}
	op.Status = Pending
	op.DueMs = c.now + 1000*u.StepOptions.NextAttemptDelaySeconds.whole()
	c.record(&durablepb.Entry{Event: eventName(TypeStep, attempt), Operation: op})
	return nil
}

func outcomeOf(action string) string {
	switch action {
	case actionSucceed:
		return Succeeded
	case actionFail:
		return Failed
	}
	return Cancelled
}

// operationOf returns the operation that an update changes or creates, or nil if it changes nothing.
func (c *change) operationOf(u *Update) (*durablepb.Operation, error) {
	i := c.find(u.ID)
	if i < 0 {
		if u.Action == actionCancel {
			return nil, invalid("it has not started")
		}
		if u.ParentID != "" && c.operations[max(c.find(u.ParentID), 0)].Type != TypeContext {
			return nil, invalid("its parent %s is not a CONTEXT that has started", u.ParentID)
		}
		op := &durablepb.Operation{Id: u.ID, ParentId: u.ParentID, Name: u.Name, Type: u.Type, SubType: u.SubType, StartMs: c.now}
		c.operations = append(c.operations, op)
		return op, nil
	}
	differs := func(given, stored string) bool { return given != "" && given != stored }
	op := c.operations[i]
	otherType := u.Type != op.Type || differs(u.SubType, op.SubType)
	otherIdentity := differs(u.Name, op.Name) || differs(u.ParentID, op.ParentId)
	switch {
	case otherType || otherIdentity:
		return nil, invalid("this ID belongs to %s %q; code outside steps must do the same in every replay", op.Type, op.Name)
	case op.Status == Ready, op.Status == Started && u.Action != actionStart:
		return c.edit(i), nil
	case op.Status == Started && (op.Type == TypeStep || op.Type == TypeContext):
		return nil, nil // it runs again after a crash
	default:
		return nil, invalid("it is %s", op.Status)
	}
}

// start starts an operation, or a step's next attempt.
func (c *change) start(op *durablepb.Operation, u *Update, resolve resolver) {
	var refusal *Failure
	switch op.Type {
	case TypeWait:
		op.DueMs = c.now + 1000*u.WaitOptions.WaitSeconds.whole()
	case TypeCallback:
		op.CallbackId = callbackID(c.head, op.Id)
		op.HeartbeatSeconds = uint32(u.CallbackOptions.HeartbeatTimeoutSeconds.whole())
		if timeout := u.CallbackOptions.TimeoutSeconds.whole(); timeout > 0 {
			op.DueMs = c.now + 1000*timeout
		}
	case TypeInvoke:
		earlier := op.Target
		op.Target, refusal = resolve(c.head, u.ChainedInvokeOptions.FunctionName)
		op.Target = repeat(earlier, op.Target)
		op.Input = optional(u.Payload)
		op.Target.TenantId = u.ChainedInvokeOptions.TenantID
	}
	c.transition(op, Started, c.now)
	if refusal != nil {
		op = c.edit(c.find(op.Id))
		op.Error = refusal.payload()
		c.head.Runnable = true
		c.transition(op, Failed, c.now)
	}
}
