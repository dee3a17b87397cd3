package dispatch

import (
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

// Rule is how the messages of one queue are worked off. It is not changed after it was
// given away.
type Rule struct {
	// App, Function and Qualifier name what runs.
	App, Function, Qualifier string
	// Payload makes the function's input of a batch. Nil hands over the content of a single
	// message as it is.
	Payload func(queue string, batch []*eventspb.Delivery) (*Payload, error)
	// Wants tells whether the function is to get a message at all; others are done without
	// it. May be nil.
	Wants func(*eventspb.Message) bool
	// Check refuses messages that the function must not see; they become dead letters with
	// the error's text. May be nil.
	Check func(*eventspb.Message) error
	// Partial lets the function's answer name the messages of a batch that failed.
	Partial bool
	// Identify returns what such an answer calls a message; nil means its id.
	Identify func(*eventspb.Delivery) string
	Retry    Retry
	// OnSuccess and OnFailure get a record of each message that is done or given up.
	OnSuccess, OnFailure *Destination
	// KeepResult is how long the outcome can be asked for by the message's id; 0 means not
	// at all.
	KeepResult time.Duration
}

// Payload is what a function is invoked with.
type Payload struct {
	Body        []byte
	ContentType string
	Attributes  map[string]string
}

// Retry says how often, and for how long, a message is tried.
type Retry struct {
	// Attempts counts all of them, the first included. Default 3.
	Attempts int
	// Least and Most bound the pause after a failure, which is random and may get longer with
	// each one. Defaults 10 s and 2 min.
	Least, Most time.Duration
	// MaxAge is how old a message may be when it is tried; 0 means any age. Messages of a
	// queue that people made are never too old for the first time.
	MaxAge time.Duration
}

// DefaultRetry returns the settings of asynchronous calls that have none of their own.
func DefaultRetry() Retry {
	return Retry{Attempts: 3, Least: 10 * time.Second, Most: 2 * time.Minute, MaxAge: 6 * time.Hour}
}

// The kinds of destinations.
const (
	ToFunction = "function"
	ToQueue    = "queue"
	ToTopic    = "topic"
	ToBus      = "bus"
	ToStream   = "stream"
	ToURL      = "url"
)

// Destination is where a record goes: one of the kinds above, and its name in the app of
// the function; of a URL, all of it.
type Destination struct{ Kind, Name string }
