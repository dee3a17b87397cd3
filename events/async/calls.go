package async

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

// ErrRefused is wrapped by the error for an event that does not match the schema for
// the function's asynchronous calls.
var ErrRefused = errdefs.New(errdefs.ErrInvalid, "invalid event for this function")

// Store holds the results of calls.
type Store interface {
	events.Store
	// GetMany reads items at once, with an empty Item for a missing one. It returns only the first ones if they are large.
	GetMany(ctx context.Context, names []*eventspb.ItemName) ([]*eventspb.Item, error)
	// Await blocks until the message that req names by its ID is not live, or until req's limits end the wait.
	// gone means that the message is not a dead letter either.
	Await(ctx context.Context, req *eventspb.BrowseRequest) (gone bool, _ error)
	// Announce describes a queue, or returns nil if it does not exist. upcoming may be nil.
	Announce(ctx context.Context, queue string, upcoming *eventspb.Upcoming) (*eventspb.QueueInfo, error)
	Survey(ctx context.Context, req *eventspb.SurveyRequest) (*eventspb.SurveyResponse, error)
	ListGroups(ctx context.Context, req *eventspb.ListGroupsRequest) (*eventspb.ListGroupsResponse, error)
}

// Config holds the dependencies of Calls. All fields except Storage, Invoke and Budget are required.
type Config struct {
	Store     Store
	Inspector events.Inspector
	Blobs     dispatch.Blobs
	View      func() *state.View
	// Fresh returns a view that includes every write acknowledged before the call. It
	// is used when View lacks a function.
	Fresh func(ctx context.Context) (*state.View, error)
	// Rules is the same as dispatch.Config.Rules. It lets Accept reject invalid events
	// up front.
	Rules func(queue string) *dispatch.Rule
	Clock clock.Clock
	// Dates is needed only for schedules.
	Dates clock.Dates
	// Storage estimates the bytes that an app stores, and returns its quota. It must not block.
	Storage func(app string) (used, quota uint64)
	// Objects holds large payloads and results. With Fits and MaxBody, it is needed only for those.
	Objects *bucket.Store
	// Holds reports whether this node has a blob on its disk. It is needed only for large results.
	Holds func(digest string) bool
	// Fits returns an error unless an app's quota has room for a payload.
	Fits func(ctx context.Context, app string, bytes uint64) error
	// MaxBody is the largest payload in memory, in bytes.
	MaxBody int64
	// Invoke makes a detached call of a durable function. If it is nil, such calls are queued like others.
	Invoke func(context.Context, *plugins.Call) (*plugins.Result, error)
	// Budget bounds the memory of those calls. Nil means unlimited.
	Budget *budget.Budget
	// Outboxes may be nil.
	Outboxes Outboxes
}

// Calls manages a cluster's asynchronous calls. It is safe for concurrent use.
type Calls struct{ cfg Config }

// New validates cfg and returns a Calls.
func New(cfg Config) (*Calls, error) {
	if cfg.Store == nil || cfg.Inspector == nil || cfg.Blobs == nil || cfg.View == nil || cfg.Fresh == nil || cfg.Rules == nil || cfg.Clock == nil {
		return nil, errors.New("configure asynchronous calls: every field is required")
	}
	return &Calls{cfg: cfg}, nil
}

// Relays reports whether this node would have to read a whole response from another.
func (c *Calls) Relays(r *dispatch.Result) bool { return r.Blob != "" && !c.cfg.Holds(r.Blob) }

// OpenResponse opens the function's response body. The caller must close it.
func (c *Calls) OpenResponse(ctx context.Context, app string, r *dispatch.Result) (io.ReadCloser, error) {
	if r.Dropped {
		return nil, fmt.Errorf("the response of %d bytes was not kept: %w", r.Bytes, events.ErrQuota)
	}
	if to := r.Output; to != nil {
		return nil, errdefs.New(errdefs.ErrConflict, fmt.Sprintf("the response is the object %q in bucket %s; read it there", to.Key, to.Bucket))
	}
	if len(r.Pieces) > 0 {
		return c.cfg.Objects.ReadData(ctx, app, &eventspb.Object{Bytes: r.Bytes, Pieces: r.Pieces}), nil
	}
	if r.Blob == "" {
		return io.NopCloser(bytes.NewReader(r.Body)), nil
	}
	body, err := c.cfg.Blobs.Open(ctx, r.Blob)
	if err != nil {
		return nil, fmt.Errorf("open function response: %w", err)
	}
	return body, nil
}
