package durable

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/internal/arn"
)

// The statuses of executions, and from Succeeded on those of operations.
const (
	Running = "RUNNING"
	// Pausing lasts until the current invocation has ended.
	Pausing = "PAUSING"
	Paused  = "PAUSED"

	Succeeded = "SUCCEEDED"
	Failed    = "FAILED"
	TimedOut  = "TIMED_OUT"
	Stopped   = "STOPPED"

	Started = "STARTED"
	// Pending is a step that waits for its next attempt, and Ready one that may make it.
	Pending   = "PENDING"
	Ready     = "READY"
	Cancelled = "CANCELLED"
)

// Statuses lists the statuses of executions.
func Statuses() []string {
	return []string{Running, Pausing, Paused, Succeeded, Failed, TimedOut, Stopped}
}

// The types of operations.
const (
	TypeExecution = "EXECUTION"
	TypeContext   = "CONTEXT"
	TypeStep      = "STEP"
	TypeWait      = "WAIT"
	TypeCallback  = "CALLBACK"
	TypeInvoke    = "CHAINED_INVOKE"
)

// The events that belong to no change of an operation. The others are named after an operation's type
// and status, such as StepSucceeded.
const (
	InvocationCompleted = "InvocationCompleted"
	ExecutionPaused     = "ExecutionPaused"
	ExecutionResumed    = "ExecutionResumed"
)

// eventName turns CHAINED_INVOKE and TIMED_OUT into ChainedInvokeTimedOut.
func eventName(kind, status string) string {
	var name strings.Builder
	for word := range strings.SplitSeq(kind+"_"+status, "_") {
		name.WriteString(word[:1] + strings.ToLower(word[1:]))
	}
	return name.String()
}

// Ref identifies an execution.
type Ref struct{ App, Function, ID string }

// RefOf returns the reference to an execution.
func RefOf(x *durablepb.Execution) Ref { return Ref{x.GetApp(), x.GetFunction(), x.GetId()} }

func newID(unixMs int64) string { return ulid.MustNew(uint64(max(unixMs, 0)), rand.Reader).String() }

func (r Ref) valid() bool {
	return isWord(r.App, maxName) && isWord(r.Function, maxName) && isWord(r.ID, ulid.EncodedSize)
}

// maxName is Lambda's limit on the names of executions and the IDs of operations.
const maxName = 64

// isWord reports whether text has 1 to limit letters, digits, hyphens and underscores.
func isWord(text string, limit int) bool {
	return text != "" && len(text) <= limit && !strings.ContainsFunc(text, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_'
	})
}

// FunctionARN returns the ARN of an execution's version.
func FunctionARN(x *durablepb.Execution) string { return versionARN(x.GetFunction(), x.GetVersion()) }

func versionARN(function string, version uint64) string {
	return arn.New("lambda", fmt.Sprintf("function:%s:%d", function, version))
}

// ARN returns an execution's ARN. All apps have the same account, so its last part names the app.
// A repair does not change it, because steps may use it as an idempotency key.
func ARN(x *durablepb.Execution) string {
	return versionARN(x.GetFunction(), cmp.Or(x.GetFirstVersion(), x.GetVersion())) + "/durable-execution/" + x.GetName() + "/" + rootID(x)
}

// rootID returns the ID of the operation that stands for the execution.
func rootID(x *durablepb.Execution) string { return x.GetId() + "-" + x.GetApp() }

// ParseARN is the inverse of [ARN]. It returns ErrNotFound for a valid ARN that Covey has not issued.
func ParseARN(text string) (ref Ref, err error) {
	_, resource, _ := arn.Parse(text, "lambda")
	parts := strings.SplitN(strings.TrimPrefix(resource, "function:"), "/", 5)
	if len(parts) != 4 || parts[1] != "durable-execution" {
		return Ref{}, fmt.Errorf("%w: %.200q is not the ARN of a durable execution", ErrConstraint, text)
	}
	ref.Function, _, _ = strings.Cut(parts[0], ":")
	ref.ID, ref.App, _ = strings.Cut(parts[3], "-")
	if !ref.valid() || len(ref.ID) != ulid.EncodedSize {
		return Ref{}, ErrNotFound
	}
	return ref, nil
}

// callbackEncoding is safe in paths and within Lambda's pattern for callback IDs.
var callbackEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// callbackID names the execution, and cannot be guessed from the execution's other callbacks.
func callbackID(x *durablepb.Execution, operation string) string {
	sum := sha256.Sum256([]byte(x.GetInvocation().GetSecret() + operation))
	return callbackEncoding.EncodeToString(fmt.Appendf(nil, "%s/%s/%s/%s", x.GetApp(), x.GetFunction(), x.GetId(), sum[:12]))
}

// ParseCallback returns the execution that a callback ID belongs to.
func ParseCallback(id string) (Ref, error) {
	text, err := callbackEncoding.DecodeString(id)
	if parts := strings.SplitN(string(text), "/", 4); err == nil && len(parts) == 4 {
		if ref := (Ref{parts[0], parts[1], parts[2]}); ref.valid() {
			return ref, nil
		}
	}
	return Ref{}, invalid("%.100q is not a callback ID; `covey execution show` prints those that an execution waits for", id)
}

// The keys in a function's keyspace. Below history/ID/, a node that knows a part of the history reads the
// rest in one range, because blob/ sorts before the records and heartbeat/ after them.
const (
	headPrefix = "head/"   // ID → Execution
	namePrefix = "name/"   // NAME → ID
	sealPrefix = "sealed/" // VERSION → empty, while the version is being pruned
)

func (r Ref) name(kind events.Kind) string { return events.Name(kind, r.App, r.Function) }
func (r Ref) keyspace() string             { return r.name(events.KindExecution) }
func (r Ref) history() string              { return "history/" + r.ID + "/" }
func (r Ref) heartbeats() string           { return r.history() + "heartbeat/" }
func (r Ref) records() string              { return r.history() + "event/" }

// recordKey names a record by the length of the history that ends with it.
func (r Ref) recordKey(events, entries uint32) string {
	return fmt.Sprintf("%s%06x%06x", r.records(), events, entries)
}

// openKeyspace holds FUNCTION/VERSION/ID for each of an app's open executions.
func openKeyspace(app string) string { return events.Name(events.KindOpen, app, "") }

func openKey(x *durablepb.Execution) string {
	return openPrefix(x.GetFunction(), x.GetVersion()) + x.GetId()
}

// openKeys returns the keys that keep an execution's versions from being deleted.
func openKeys(x *durablepb.Execution) []string {
	if x.Entries == 0 || x.EndMs != 0 {
		return nil
	}
	if t := x.Trial; t != nil && !hasFailed(t.Status) {
		return []string{openKey(x), openPrefix(x.Function, t.Version) + x.Id}
	}
	return []string{openKey(x)}
}

func openPrefix(function string, version uint64) string {
	return fmt.Sprintf("%s/%d/", function, version)
}
