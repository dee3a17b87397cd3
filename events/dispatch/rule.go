package dispatch

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/backoff"
)

// Rule describes how to process a queue's messages. It must not be modified once in
// use.
type Rule struct {
	// App, Function and Qualifier identify the function to call.
	App, Function, Qualifier string
	// Trigger names the trigger. It is empty for the asynchronous calls of a function that has none for them.
	Trigger string
	// Receiver, if set, is the connection that gets the messages instead of a function.
	Receiver string
	// Target, if set, is the queue, topic, bus or stream that gets them instead.
	Target *Destination
	// Label, if set, returns the source and the type with which a message reaches the target.
	Label func(*eventspb.Message) (source, kind string)
	// EntersBus means that the target is a bus, and that senders may give the messages any source.
	EntersBus bool
	// Payload encodes a batch as the function's input. If it is nil, a single message's
	// body is passed unchanged.
	Payload func(queue string, batch []*eventspb.Delivery) (*Payload, error)
	// Internal means that a message's body is not the event, so a destination's record holds the Payload instead.
	Internal bool
	// Filter, if set, selects the messages to deliver. Others are acknowledged without
	// a call. If it returns an error, the message is dead-lettered.
	Filter func(*eventspb.Message) (bool, error)
	// Check, if set, validates each message. Invalid ones are dead-lettered with the
	// reason. After an error the message waits for another attempt.
	Check func(context.Context, *eventspb.Message) (invalid, err error)
	// Job means that the function is a job. Each message is then a call with a status.
	Job bool
	// Priority is that of the calls which state none. It is a task's.
	Priority string
	// Durable means that each message may start an execution, whose name derives from the message.
	Durable bool
	// Partial enables partial batch responses.
	Partial bool
	// Identify returns a message's identifier in a partial batch response. The default
	// is its ID.
	Identify func(*eventspb.Delivery) string
	Retry    Retry
	// OnSuccess and OnFailure receive a record for each processed or dead-lettered
	// message.
	OnSuccess, OnFailure *Destination
	// DeadLetter, if set, gets each failed event itself, which then leaves the queue.
	DeadLetter *Destination
	// ResultRetention is how long the result is stored under the message's ID; 0
	// disables results.
	ResultRetention time.Duration
}

// recipient returns the name of the function, connection or source that gets the messages.
func (r *Rule) recipient() string {
	if r.Target != nil {
		return r.Target.Name
	}
	return cmp.Or(r.Function, r.Receiver)
}

// Payload is a function's input.
type Payload struct {
	Body        []byte
	ContentType string
	// Asserted holds the attributes that Covey vouches for, and Supplied those of the sender.
	Asserted map[asserted.Name]string
	Supplied map[string]string
}

// PayloadOf returns a message as it is. All its attributes count as the sender's.
func PayloadOf(m *eventspb.Message) *Payload {
	return &Payload{
		Body: m.GetBody(), ContentType: m.GetContentType(), Asserted: map[asserted.Name]string{}, Supplied: events.VisibleAttributes(m.GetAttributes()),
	}
}

// Vouch asserts an attribute of the message, if it has it. Only Covey must be able to store that name in the message's queue.
func (p *Payload) Vouch(name asserted.Name) {
	if value, ok := p.Supplied[string(name)]; ok {
		p.Asserted[name] = value
		delete(p.Supplied, string(name))
	}
}

// Retry is a retry policy.
type Retry struct {
	// Attempts is the total number of attempts, including the first.
	Attempts int
	// Patient allows PatientAttempts, of which only Attempts may time out or crash. It does not apply
	// to a watched call, or to an engine outside the cluster, where an event holds up its partition.
	Patient bool
	// FreeDelays means that a delay that the handler asks for uses no attempt, so only MaxAge ends those.
	// It has the same exceptions as Patient.
	FreeDelays bool
	// MinBackoff and MaxBackoff bound the delay after a failure.
	MinBackoff, MaxBackoff time.Duration
	// MaxAge ends an event's retries that long after its first delivery, and an asynchronous call
	// that long after it was accepted; 0 means no limit.
	MaxAge time.Duration
	// FreeWaits means that the time for which a message is due, but waits in its queue, does not count towards MaxAge.
	FreeWaits bool
}

// MaxLosses is how often a message may lose its node before it is dead-lettered, because it may be what crashes
// them. Losses do not use up attempts, as in Dask, whose limit is four. Rented machines vanish in waves.
const MaxLosses = 6

// An error that a handler returns is often that of something that it needs, which comes back within hours.
// A timeout or a crash is costly, and more likely the message's own.
const FewAttempts, PatientAttempts = 3, 12

// allows reports whether a message may have another attempt after so many, of which some have timed out or crashed.
func (r Retry) allows(attempts, crashes uint32) bool {
	if r.Patient {
		return attempts < PatientAttempts && int(crashes) < r.Attempts
	}
	return int(attempts) < r.Attempts
}

// DefaultRetry returns a policy with few attempts, and the default backoff for that.
func DefaultRetry() Retry {
	return Retry{Attempts: FewAttempts, MinBackoff: 10 * time.Second, MaxBackoff: 2 * time.Minute, MaxAge: 6 * time.Hour, FreeWaits: true}
}

// The kinds of destinations.
const (
	ToFunction   = "function"
	ToQueue      = "queue"
	ToTopic      = "topic"
	ToBus        = "bus"
	ToStream     = "stream"
	ToConnection = "connection"
	ToURL        = "url"
)

// Destination is the target of a record. Name is a resource in the function's app, or
// the full URL for ToURL.
type Destination struct{ Kind, Name string }

// Bounds on the redelivery delay for a call that did not start. Such attempts are not
// counted, so the delay grows with the message's age instead.
const (
	minReleaseDelay = 500 * time.Millisecond
	maxReleaseDelay = time.Minute
	// maxAbsentDelay applies while the function waits for a node, which should not be idle once it has joined.
	maxAbsentDelay = 5 * time.Second
)

// delay returns the backoff after the nth failed attempt. It is random between the
// minimum and a doubling upper bound, so messages that failed together are not retried
// together.
func (r Retry) delay(n uint32) time.Duration {
	bound := backoff.Exponential(r.MinBackoff, r.MaxBackoff, int(n))
	return r.MinBackoff + rand.N(max(bound-r.MinBackoff, 1))
}

// ReleaseDelay returns the redelivery delay for a message of the given age whose call
// did not start.
func ReleaseDelay(age time.Duration) time.Duration {
	return backoff.Jitter(min(max(age/2, minReleaseDelay), maxReleaseDelay))
}
