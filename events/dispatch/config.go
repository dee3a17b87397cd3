package dispatch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/plugins"
)

// Invoker runs functions anywhere in the cluster.
type Invoker interface {
	Invoke(ctx context.Context, req *plugins.Call) (*plugins.Result, error)
}

// Blobs keeps contents that are too large for a message.
type Blobs interface {
	// Put returns once the content is durable.
	Put(ctx context.Context, r io.Reader) (digest string, size int64, err error)
	Open(ctx context.Context, digest string) (io.ReadCloser, error)
}

// Sender sends requests to URLs that users chose; [outbound.Client] is the real one.
type Sender interface {
	Send(ctx context.Context, req *http.Request) (*egress.Answer, error)
}

// Config is what a Dispatcher works with. All collaborators are required.
type Config struct {
	Log     events.Log
	Store   events.Store
	Invoker Invoker
	Blobs   Blobs
	Sender  Sender
	// Rules returns how a queue is worked off, or nil if nobody says so any more (or yet,
	// on this node). It must be quick.
	Rules func(queue string) *Rule
	// Exists tells whether an app has a destination. URLs are not asked about.
	Exists func(app string, to Destination) bool
	// Ordered tells whether a queue keeps all its messages in order, those without a key
	// too.
	Ordered func(app, queue string) bool

	// Places bounds the messages at work on this node at once. Default 1024. Too low leaves
	// the node idle while functions wait for others; each place can hold a content of
	// BodyMax.
	Places int
	// BodyMax is the largest content that a function is given, and the largest answer that
	// is kept, in bytes. Default 6 MiB.
	BodyMax int64

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
	Clock      clock.Clock
}

// DefaultConfig returns a Config with every default and no collaborators.
func DefaultConfig() Config {
	return Config{Places: 1024, BodyMax: 6 << 20, Logger: zerolog.Nop(), Clock: clock.System{}}
}

// Validate reports everything that is wrong, by field name.
func (c *Config) Validate() error {
	var errs []error
	need := func(field string, ok bool, what string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s: %s", field, what))
		}
	}
	need("Log", c.Log != nil, "is required")
	need("Store", c.Store != nil, "is required")
	need("Invoker", c.Invoker != nil, "is required")
	need("Blobs", c.Blobs != nil, "is required")
	need("Sender", c.Sender != nil, "is required")
	need("Rules", c.Rules != nil, "is required")
	need("Exists", c.Exists != nil, "is required")
	need("Ordered", c.Ordered != nil, "is required")
	need("Registerer", c.Registerer != nil, "is required")
	need("Clock", c.Clock != nil, "is required")
	need("Places", c.Places > 0, "must be positive")
	need("BodyMax", c.BodyMax > 0, "must be positive")
	return errors.Join(errs...)
}
