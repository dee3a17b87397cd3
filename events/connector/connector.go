// Package connector joins the event system to engines outside the cluster, such as Kafka.
//
// A connection says how to reach a server. A [Feed] is one use of it: a trigger that consumes
// from the server, or a source whose data lives there or comes from there. An [Engine] only
// receives, acknowledges and publishes. Filters, formats, retries and dead letters stay in
// package dispatch, which a consumer calls through its [Sink].
//
// The engines parse what a server sends, and an app chooses its servers. So they do not run in
// the node, but in one sandboxed process for each connection ([Serve]). The node trusts nothing
// from that process. See events/connector/DESIGN.md.
//
// The [Manager] runs the consumers. [Broker] sends the operations on a backed queue or
// stream to its engine, so that producers need not know where it lives.
//
// A connector is the sandboxed process that runs an engine's client, for one connection on one node.
package connector

import (
	"context"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Engine is one kind of server.
type Engine struct {
	// Name is the scheme of its URLs, without "+tls".
	Name string
	// Port is its default port.
	Port int
	// Kinds lists the kinds of triggers and sources that can use it.
	Kinds []string
	// Copies means that the leader copies the server's events into the source's built-in
	// stream. Otherwise every node consumes for the source's triggers.
	Copies bool
	// NoJobs means that the server can reassign an event at any time, so a job could run twice at once.
	NoJobs bool
	// Open returns a client. It need not connect yet.
	Open func(*Server) (Client, error)
}

// Client talks to the server of one connection. It is safe for concurrent use. Its errors
// say how to fix the cause, and hold no credentials.
type Client interface {
	// Check connects and verifies that the server can serve f, or any feed if f is nil. It
	// refuses settings of f that the engine cannot honor.
	Check(ctx context.Context, f *Feed) error
	// Consume passes the feed's events to sink until ctx is done. It then waits for those in
	// process and acknowledges them. After an error, the Manager calls it again.
	Consume(ctx context.Context, f *Feed, sink Sink) error
	// Lag returns the number of events that the cluster has not acknowledged. For an engine
	// that Copies, it counts the bytes that the server retains for the feed.
	Lag(ctx context.Context, f *Feed) (uint64, error)
	// Release deletes what the server keeps for a deleted feed's Group, but no events.
	Release(ctx context.Context, f *Feed) error
	Close()
}

// Sink is all that an engine can do within the cluster, for one feed. Its functions are safe for
// concurrent use.
type Sink struct {
	// Process is [dispatch.Dispatcher.Process]. The tasks share one Revoked context.
	Process func(*events.Work) ([]*eventspb.Settle, error)
	// Policy returns the trigger's current settings. It does not block.
	Policy func() Policy
	// Checkpoint returns the feed's checkpoint, which is zero before the first Commit.
	Checkpoint func(context.Context) (Checkpoint, error)
	// Commit replaces the checkpoint that has c.Revision, and returns the new revision. It fails with
	// errdefs.ErrConflict if another node has replaced it. An engine that Copies may pass messages,
	// which are appended to the source's stream in the same transaction. All but the last must fit
	// in [MaxCommit].
	Commit func(ctx context.Context, c Checkpoint, messages ...*eventspb.Message) (uint64, error)
	// Bury stores a message of a polled queue as a dead letter.
	Bury func(context.Context, *eventspb.Message, *eventspb.Settle) error
	// Report sets the current problem of a part of the feed, such as "partition 3", or clears it if
	// err is nil. It does not block. The error of Consume is reported for the part "", which the
	// engine must clear once the server serves it.
	Report func(part string, err error)
	// Incident records a loss or a repetition that the operator must learn about, even though
	// events flow again. It returns once the record is durable. The same text is recorded once.
	Incident func(context.Context, error) error
}

// Policy is the part of an [events.Policy] that an engine needs.
type Policy struct {
	Serve, Exclusive             bool
	Batch, MaxInFlight, Attempts int
	Window, Lease                time.Duration
	// Nodes is how many nodes share MaxInFlight.
	Nodes int
	// Slots is how many jobs this node may hold, or -1 if the function is not a job.
	Slots int
}

// Checkpoint is what an engine remembers about a feed, such as its position and the server's identity.
type Checkpoint struct {
	// Value is up to [MaxCheckpoint] bytes.
	Value []byte
	// Revision fences the consumers that have read an earlier checkpoint.
	Revision uint64
}

// MaxCheckpoint and MaxCommit keep a commit, with one more message, within a transaction's size.
const MaxCheckpoint, MaxCommit = 64 << 10, 256 << 10

// CommitSize returns how much of [MaxCommit] a message of f takes. A large body becomes a blob.
func CommitSize(f *Feed, m *eventspb.Message) int {
	n := proto.Size(m) + len(f.StoredName()) + events.EntryOverhead
	if len(m.GetBody()) > events.MaxInlineBody {
		n -= len(m.GetBody()) - events.EntryOverhead
	}
	return n
}

// Feed is one use of a connection. It is immutable.
type Feed struct {
	// Name is KIND/APP/NAME of the trigger or source whose position the feed has, and incarnation is its incarnation.
	Name        string
	incarnation uint64
	// Kind is the kind of the source, or else of the trigger.
	Kind            string
	App, Connection string
	// Remote is the server's name for the topic or stream. It may be empty.
	Remote string
	// Group identifies the feed's position to the server. It has only lower-case letters,
	// digits and underscores, and changes if the trigger or source is created again.
	Group string
	// One of Trigger and Source may be nil.
	Trigger *clusterpb.Trigger
	Source  *clusterpb.Source
}

// StoredName names the feed's dead letters, checkpoint and copied events in the built-in store.
func (f *Feed) StoredName() string { return events.WithIncarnation(f.Name, f.incarnation) }

// ErrRefused is wrapped by the error for an operation or setting that an engine cannot honor.
var ErrRefused error = refusal{}

type refusal struct{}

func (refusal) Error() string { return "not supported" }
func (refusal) Unwrap() error { return events.ErrInvalid }

// FeedOf returns the feed of a trigger, a source or both. It returns nil if they use no connection.
func FeedOf(t *clusterpb.Trigger, s *clusterpb.Source) *Feed {
	f := &Feed{Trigger: t, Source: s}
	if kind, from := state.RemoteOf(t); from != nil {
		f.Kind = kind
		f.App = t.GetApp()
		f.Connection = from.GetConnection()
		f.Remote = from.GetName()
	} else if s.GetConnection() != "" {
		f.Kind = s.GetKind()
		f.App = s.GetApp()
		f.Connection = s.GetConnection()
		f.Remote = s.GetRemote()
	} else {
		return nil
	}
	kind := events.KindTrigger
	name := state.BacklogOf(t)
	since := t.GetBoundUnixMs()
	f.incarnation = t.GetIncarnation()
	if t == nil || s.GetKind() == string(state.QueueSource) { // a queue's consumers share one position
		kind = events.Kind(s.GetKind())
		name = s.GetName()
		since = s.GetCreatedUnixMs()
		f.incarnation = s.GetIncarnation()
	}
	f.Name = events.Name(kind, f.App, name)
	f.Group = group(f.App+"_"+name, f.Kind, since)
	return f
}

// group returns a name that fits PostgreSQL's limit of 63 bytes, the strictest of all engines.
func group(name, kind string, unixMs int64) string {
	plain := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToLower(name))
	sum := crc32.ChecksumIEEE([]byte(kind + "/" + name)) // separates names such as "a-b" and "a_b"
	return "covey_" + plain[:min(len(plain), 36)] + "_" + strconv.FormatInt(unixMs, 36) + strconv.FormatUint(uint64(sum), 36)
}
