package dispatch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// kind sorts the ends of an invocation by what they mean for its messages.
type kind int

const (
	succeeded kind = iota
	// failed counts as an attempt and is tried again.
	failed
	// notStarted certainly did not start, and counts as nothing.
	notStarted
	// permanent would fail again in the same way.
	permanent
	// refused is a message that the function was not given: it is too old, was tried too
	// often, or came out of a loop.
	refused
	// interrupted was ended by this node's stop while it ran.
	interrupted
	// cancelled was ended by somebody who does not want it any more.
	cancelled
	// leaseLost has lost its claim: another node has the message, or nobody needs it.
	leaseLost
)

// outcome is what became of one message, for now.
type outcome struct {
	kind   kind
	reason string
	// after is how long at least to wait before the next attempt.
	after time.Duration
	// condition is Lambda's word for why a message was given up.
	condition format.Condition
	answer    *answer
	// unwanted is a message that was not for the function; nothing follows from it.
	unwanted bool
	// large means that no call can carry what the function was to get.
	large bool
	// next is written with the settlement.
	next *eventspb.Append
}

// attempts is how often the function was given the message, this time included.
func (o *outcome) attempts(t *eventspb.Delivery) uint32 {
	if o.kind == refused {
		return t.GetLease().GetAttempt() - 1
	}
	return t.GetLease().GetAttempt()
}

// recursion is the condition of a message that came out of a loop. Lambda has no word
// for it here.
const recursion format.Condition = "RecursionDetected"

// answer is what a function said, in memory of its own.
type answer struct {
	version     uint64
	status      int
	contentType string
	body        []byte
	failure     *plugins.FunctionError
	node        string
	took        time.Duration
}

// judge is the rule of repetition for what nobody waits for.
func judge(resp *plugins.Result, err error) outcome {
	if err == nil {
		return judgeAnswer(resp)
	}
	busy, isBusy := errors.AsType[*plugins.BusyError](err)
	_, notUp := errors.AsType[*plugins.StartError](err)
	switch {
	case errors.Is(err, frame.ErrTooLarge) && errors.Is(err, plugins.ErrNotStarted):
		return outcome{kind: permanent, reason: err.Error(), large: true}
	case isBusy:
		return outcome{kind: notStarted, reason: err.Error(), after: busy.RetryAfter}
	case notUp, errors.Is(err, plugins.ErrDraining), errors.Is(err, plugins.ErrNotStarted):
		return outcome{kind: notStarted, reason: err.Error()}
	case errors.Is(err, plugins.ErrTooDeep):
		return tooDeep()
	default:
		// Timeouts and lost instances may have run; an unknown function may be deployed again.
		return outcome{kind: failed, reason: err.Error()}
	}
}

func tooDeep() outcome {
	return outcome{
		kind: refused, condition: recursion,
		reason: fmt.Sprintf("%v: it came out of more than %d invocations, one after another, most likely in a loop", plugins.ErrTooDeep, plugins.MaxDepth),
	}
}

func judgeAnswer(resp *plugins.Result) outcome {
	switch {
	case resp.FunctionError != nil:
		return outcome{kind: failed, reason: resp.FunctionError.Error()}
	case resp.Status < http.StatusBadRequest:
		return outcome{kind: succeeded}
	default:
		return judgeStatus(int(resp.Status), headerOf(resp.Attributes, "Retry-After"))
	}
}

// judgeStatus tells whether trying again may help after a status of 400 or more.
func judgeStatus(status int, after string) outcome {
	if status >= http.StatusInternalServerError || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests {
		return outcome{kind: failed, reason: answered(status), after: retryAfter(after)}
	}
	return outcome{kind: permanent, reason: answered(status)}
}

// sendFailed is the outcome of a request that got no answer.
func sendFailed(err error) outcome {
	if errors.Is(err, egress.ErrForbidden) {
		return outcome{kind: permanent, reason: err.Error()}
	}
	return outcome{kind: failed, reason: err.Error()}
}

func answered(status int) string {
	return strings.TrimSpace("the answer was " + strconv.Itoa(status) + " " + http.StatusText(status))
}

func headerOf(headers plugins.Attributes, name string) string {
	for _, h := range headers {
		if strings.EqualFold(h.Name, name) {
			return h.Value
		}
	}
	return ""
}

// retryAfterMax bounds what a function or a receiver may ask for.
const retryAfterMax = time.Hour

// retryAfter reads a Retry-After header: seconds or a date.
func retryAfter(text string) time.Duration {
	if text == "" {
		return 0
	}
	if s, err := strconv.ParseUint(text, 10, 31); err == nil {
		return min(time.Duration(s)*time.Second, retryAfterMax)
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	return min(max(time.Until(at), 0), retryAfterMax)
}

// ended says why a task's work was stopped, if it was.
func ended(task context.Context) (outcome, bool) {
	if task == nil || task.Err() == nil {
		return outcome{}, false
	}
	if errors.Is(context.Cause(task), events.ErrCancelled) {
		return outcome{kind: cancelled, reason: "it was cancelled"}, true
	}
	return outcome{kind: leaseLost}, true
}
