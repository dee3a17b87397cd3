package events

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Log provides queues and streams. Implementations are safe for concurrent use. Each
// call blocks until it completes or its context is done.
type Log interface {
	// Append stores all messages or none. Receipts are in the order of the messages.
	Append(ctx context.Context, messages ...*eventspb.Append) ([]*eventspb.Receipt, error)
	// Lease waits for messages for up to the request's wait time. An empty result is
	// not an error. Leases on served queues (see Policy.Serve) are renewed
	// automatically until they are settled; Task.Revoked signals if one is lost anyway.
	Lease(ctx context.Context, req *eventspb.LeaseRequest) ([]*Work, error)
	// Extend makes a lease expire after the given duration from now. It is for leases
	// that are not renewed automatically.
	Extend(ctx context.Context, lease *eventspb.Lease, timeout time.Duration) error
	// Settle settles all the leases or none. It returns ErrLeaseLost if any is no
	// longer valid.
	Settle(ctx context.Context, settles ...*eventspb.Settle) error
	// Read returns records from a stream, optionally waiting for new ones.
	Read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error)
}

// Work is a batch from one queue for this node to process. Each delivery must be
// settled.
type Work struct {
	Queue string
	// Version is the number of the version that the tasks call, or 0.
	Version uint64
	// Pool is [SharedTask.Pool], or empty.
	Pool  string
	Tasks []*Task
	// Wanted replaces Tasks: another node has room for the lease of Queue that the request has offered.
	Wanted bool
	// Transit is how long the response with these tasks took to arrive, once it had begun.
	Transit time.Duration
}

// Task is one delivery.
type Task struct {
	*eventspb.Delivery
	// Revoked is done when processing should stop. Its cause is ErrLeaseLost or
	// ErrCancelled. The lease on a cancelled message is still valid and must be
	// settled. Revoked is nil if the request named the queue.
	Revoked context.Context
	// Lapsed reports whether the lease has been revoked or may have expired, so that no call must begin under it.
	// It looks at the clock, so it is right even on a node that has just been frozen. It may be nil.
	Lapsed func() bool
}

// StopTime is how long a call may go on after its exclusive lease was revoked, or after the
// lease's holder died. It includes a call that the holder forwarded to a node that it cannot reach.
const StopTime = 8 * time.Second

// Store provides items, and transactions across items, queues and streams. A read sees
// every write acknowledged before it.
type Store interface {
	// Commit applies a transaction. It returns a *ConditionError if a condition fails,
	// and ErrLeaseLost if it settles a lease that is no longer valid.
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	// Get returns an item, or nil.
	Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error)
	// Range returns items in key order.
	Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error)
}

// Inspector lets operators examine queues and streams.
type Inspector interface {
	// Inspect describes the queues and streams whose names start with prefix.
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
	// Browse lists messages of a queue, or finds one by its id.
	Browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error)
	// Cancel replaces Purge.cancel while the cluster has nodes of 0.3. It removes a waiting message, or tells the node
	// that is processing it to stop, which is not durable. Callers choose IDs, so an ID can occur in several queues; only queues whose
	// names start with prefix are searched. Cancel returns the message, or ErrNotFound.
	Cancel(ctx context.Context, prefix, id string) (*eventspb.Stored, error)
	// CountGroup counts the messages of an app's group. It first waits until none of them waits
	// or runs, for up to wait and at most MaxWait. An unknown group has no messages.
	CountGroup(ctx context.Context, app, group string, wait time.Duration) (*eventspb.GroupInfo, error)
}

// Policy controls how the leader delivers a queue's messages. It is derived from
// trigger and function definitions, which the broker does not read itself.
type Policy struct {
	// Unknown means that the definition has not reached the leader's node yet. Until it
	// does, nothing is delivered, copied or trimmed.
	Unknown bool
	// Serve offers the queue to nodes that request work from any queue. Otherwise a
	// request must name the queue.
	Serve bool
	// Batch is the maximum batch size, and Window is how long a partial batch waits to
	// fill. The defaults are 1 and no wait.
	Batch  int
	Window time.Duration
	// MaxInFlight limits the number of leased messages; 0 means no limit.
	MaxInFlight int
	// PerGroup holds for each of the queue's groups. The messages without a group form one.
	PerGroup GroupLimits
	// Lease is how long a lease lasts without renewal. The default is 8 s for a served
	// queue, whose leases are renewed automatically, and 30 s for a queue requested by
	// name.
	Lease time.Duration
	// Ordered makes the leases of messages with a key or a replace key exclusive, and Serial those of all
	// messages. A node that cannot renew such a lease revokes the task, and has StopTime to
	// stop it before any leader redelivers the message.
	Ordered, Serial bool
	// Exclusive gives all messages the longer exclusive leases that jobs need.
	Exclusive bool
	// Place, if set, says which nodes may lease a message of a served queue. It must be fast.
	Place func(*eventspb.Stored) Placement
	// Task is set if the messages call one, and the queue shares its function's places.
	Task SharedTask
	// Mixed means that Place may name different versions for different messages.
	Mixed bool
	// Slots is for engines outside the cluster, which cannot Place. If set, it returns how many of the
	// queue's messages a node may take from one. It must be fast.
	Slots func(node string) int
	// Attempts is how many leases on a message may expire before it is
	// dead-lettered; 0 means 3. Consumers count other failures themselves.
	Attempts int
	// Accept selects the records of a subscribed stream that are copied to the queue;
	// nil accepts all. It must be fast and deterministic.
	Accept func(*eventspb.Message) bool
	// Retention is how long a stream keeps records that every subscriber has seen.
	Retention time.Duration
}

// SharedTask describes a queue that shares one window, and each node's places, with the queues of a function's other tasks.
type SharedTask struct {
	// Pool names what they share. It replaces the queue's name in [HoldKey].
	Pool, Name string
	// Priority stands for that of the messages which have the normal one.
	Priority eventspb.Priority
	// SingleAttempt means that no node may lease a message before it has a place.
	SingleAttempt bool
}

// Placement says where a message may run. Its zero value allows any node.
type Placement struct {
	// Version is what the message calls. Messages with the same version have the same Slots.
	Version state.VersionKey
	// Slots returns how many of the queue's messages a node may hold now, and 0 if it may not run the version.
	// It must be fast.
	Slots func(node string) int
	// Timeout is the longest that the call may run. If it is 0, the queue's window does not apply.
	Timeout time.Duration
	// SingleAttempt means that a failed call is not repeated.
	SingleAttempt bool
	// Rate limits how quickly messages are leased.
	Rate Rate
}

// GroupLimits limits the calls of one group. Its zero value has no limit.
type GroupLimits struct {
	// MaxConcurrency is the most calls in progress.
	MaxConcurrency int
	// Rate has no Function, because each group has its own bucket.
	Rate Rate
}

// Rate is a token bucket that all of a function's queues share. Its zero value has no limit.
type Rate struct {
	Function state.FunctionKey
	// PerSecond is in calls. Burst is how many may begin together, or 0 for an even pace.
	PerSecond float64
	Burst     int
}

const (
	// MaxBackoff is the longest delay before a retry.
	MaxBackoff = 24 * time.Hour
	// FailingAfter is how many failed attempts show that a message keeps failing.
	FailingAfter = 3
	// MaxFailingScan is how many delayed messages are searched for such ones, beginning with those that are due first.
	MaxFailingScan = 10_000
)

var (
	// ErrUnavailable means that no leader of the events group could be reached in time.
	// Nothing changed, so it is safe to retry.
	ErrUnavailable = errdefs.New(errdefs.ErrNoLeader, "the event broker has no leader")
	// ErrUploadLost means that no node keeps a blob that a transaction refers to. Nothing changed,
	// and a retry must store the data again.
	ErrUploadLost = errdefs.New(ErrUnavailable, "the nodes that stored this upload no longer keep it; upload it again")
	// ErrLeaseLost means that the message has already been settled or redelivered.
	ErrLeaseLost = errdefs.New(errdefs.ErrConflict, "the lease is no longer valid")
	// ErrCancelled is the cancellation cause of a task whose message was cancelled.
	ErrCancelled = errors.New("the message was cancelled")
	// ErrNotFound means that there is no such message.
	ErrNotFound = errdefs.New(errdefs.ErrNotFound, "no such message")
	// ErrInvalid is wrapped by the error for a malformed transaction.
	ErrInvalid = errdefs.New(errdefs.ErrInvalid, "invalid transaction")
)

// ConditionError reports which condition of a transaction failed.
type ConditionError struct {
	// Index is the condition's index in the transaction.
	Index int
	// Item is the current item, or nil if there is none. Values over 1 KiB are omitted.
	Item *eventspb.Item
}

// Error names the condition.
func (e *ConditionError) Error() string {
	if e.Item == nil {
		return fmt.Sprintf("condition %d failed: the item does not exist", e.Index)
	}
	return fmt.Sprintf("condition %d failed: item %q has revision %d", e.Index, e.Item.GetKey(), e.Item.GetRevision())
}
