package dispatch

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// Deliverer makes the calls of events.
type Deliverer interface {
	// Deliver makes a call. If it may forward it, it tries to keep it from the node avoid. It also returns the last
	// node that it tried, if any. It may return ErrSaturated.
	// It returns from an exclusive call, or releases its result, only once the handler has stopped.
	// A call that has failed may have a result with a LogTail, even after an error.
	// If the cause of ctx is plugins.ErrCanceled, the handler may take its stop timeout for that.
	Deliver(ctx context.Context, req *plugins.Call, avoid string) (resp *plugins.Result, node string, err error)
}

// Invoker is a Deliverer that can also prepare calls.
type Invoker interface {
	Deliverer
	// Offer returns the places that this node has for calls like req. needsPlace is false if those need none here.
	// It must be fast.
	Offer(req *plugins.Call) (_ prefetch.Offer, needsPlace bool)
	// Reserve gets in line for a call's place, without blocking. It returns nil if the call needs or can get none here.
	// The caller must release the place.
	Reserve(req *plugins.Call) Place
	// Fetch copies req.Input to the node's disk, unless the call will run elsewhere, and returns what replaces it.
	// The caller must call release once the call has ended. Its errors are like those of Deliver.
	Fetch(ctx context.Context, req *plugins.Call) (_ *plugins.Input, release func(), _ error)
}

// Blobs stores payloads that are too large for a message.
type Blobs interface {
	// Put returns once the payload is durable.
	Put(ctx context.Context, r io.Reader) (digest string, size int64, err error)
	Open(ctx context.Context, digest string) (io.ReadCloser, error)
}

// Sender sends requests to user-supplied URLs. [egress.Client] implements it.
type Sender interface {
	Send(ctx context.Context, app string, req *http.Request) (*egress.Response, error)
}

// Config configures a Dispatcher. All dependencies are required.
type Config struct {
	Log     events.Log
	Store   events.Store
	Invoker Invoker
	Blobs   Blobs
	Sender  Sender
	// Vacate tells the broker that the calls of some leases have ended. By default, it does nothing.
	Vacate func(context.Context, ...*eventspb.Lease) error
	// Objects holds large payloads and results, and the objects that calls name. Without it, MaxBody limits them all.
	Objects *bucket.Store
	// Deleted reports whether a bucket, given by its stored name, is known to be deleted. By default, none is.
	Deleted func(name string) bool
	// Dropped learns that a call which Invoker has seen succeed has failed, because its response did not fit
	// in the quota. It must not block. By default, it does nothing.
	Dropped func(app, requestID, reason string)
	// Room holds back forwarded events while their app is full. By default, none is.
	Room events.Room
	// Notify sends an event to one of an app's receivers. See [notify.Sender.Send].
	Notify func(ctx context.Context, app, receiver string, e notify.Event) error
	// Durable processes and settles a message of a queue whose kind is durable. It may be nil if there are none.
	Durable func(ctx context.Context, t *events.Task, pace Pace)
	// AwaitOutboxes is that of async.Outboxes. It may be nil.
	AwaitOutboxes func(ctx context.Context, app string) (some bool, _ error)
	// RunSchedule processes and settles a message of the kind events.KindSchedule. It may be nil if there are none.
	RunSchedule func(ctx context.Context, t *events.Task)
	// Rules returns the rule for a queue, or nil if it was deleted or has not reached
	// this node. It must be fast.
	Rules func(queue string) *Rule
	// WindowTimeout returns how long a call for a message of Kafka or JetStream may run, or 0 if the
	// trigger's calls have no window. By default, none has.
	WindowTimeout func(queue string) time.Duration
	// Stalled returns the tasks of a function's calls on this node, if all of those wait for other calls. name is
	// that of one of its tasks. It may be nil.
	Stalled func(app, name string) []string
	// Permit returns an error unless a function, given as NAME:QUALIFIER, may send to a
	// destination. If it is nil, all may.
	Permit func(app, function string, to Destination) error
	// Exists reports whether a destination exists in an app. It is not called for URLs.
	Exists func(app string, to Destination) bool
	// Source returns the queue, topic, bus or stream that is a destination, or nil if there is none.
	Source func(app string, to Destination) *clusterpb.Source

	// CPUs is the node's number of CPUs. A window always allows one call for each.
	CPUs int
	// Slots limits the messages in flight on this node. The default is 16,384. A low
	// value leaves the node idle while functions are blocked. A message takes another
	// slot for each 16 KiB of its size, which bounds their memory.
	Slots int
	// MaxBody limits the size in bytes of a payload or a response in memory. The default is 6 MiB.
	MaxBody int64
	// Budget bounds the memory of payloads from the blob store. Nil means unlimited.
	Budget *budget.Budget

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
	Clock      clock.Clock
}

// DefaultConfig returns the default settings, without dependencies.
func DefaultConfig() Config {
	unlimited := func(context.Context, string, uint64) (func(), error) { return func() {}, nil }
	never := func(string) bool { return false }
	unheard := func(context.Context, ...*eventspb.Lease) error { return nil }
	return Config{
		Vacate: unheard, Room: unlimited, Deleted: never, Dropped: func(_, _, _ string) {},
		WindowTimeout: func(string) time.Duration { return 0 },
		Slots:         16384, MaxBody: 6 << 20, Logger: zerolog.Nop(), Clock: clock.System{},
	}
}

// Validate reports all invalid fields.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Log != nil, "Log: is required")
	errs.Check(c.Store != nil, "Store: is required")
	errs.Check(c.Invoker != nil, "Invoker: is required")
	errs.Check(c.Blobs != nil, "Blobs: is required")
	errs.Check(c.Sender != nil, "Sender: is required")
	errs.Check(c.Notify != nil, "Notify: is required")
	errs.Check(c.Vacate != nil, "Vacate: is required")
	errs.Check(c.Room != nil, "Room: is required")
	errs.Check(c.Deleted != nil, "Deleted: is required")
	errs.Check(c.Dropped != nil, "Dropped: is required")
	errs.Check(c.WindowTimeout != nil, "WindowTimeout: is required")
	errs.Check(c.Rules != nil, "Rules: is required")
	errs.Check(c.Exists != nil, "Exists: is required")
	errs.Check(c.Source != nil, "Source: is required")
	errs.Check(c.Registerer != nil, "Registerer: is required")
	errs.Check(c.Clock != nil, "Clock: is required")
	errs.Check(c.Slots > 0, "Slots: must be positive")
	errs.Check(c.MaxBody > 0, "MaxBody: must be positive")
	return errs.Err()
}
