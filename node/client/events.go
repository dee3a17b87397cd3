package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// Publish publishes events to a queue, topic, bus or stream, all or none. When it returns
// they are on the disks of a majority. It is sent again after an unknown outcome, which
// adds nothing twice.
func (c *Client) Publish(ctx context.Context, app, kind, name string, events ...wire.Publication) ([]wire.Published, error) {
	var out wire.List[wire.Published]
	path := appPath(app, "sources", kind, name, "events", "batch")
	err := c.fetch(ctx, http.MethodPost, path, wire.PublishRequest{Events: events}, &out, true)
	return out.Items, err
}

// ReadQuery selects records of a source.
type ReadQuery struct {
	// From is the first position, and Since the first time; neither means the oldest
	// record.
	From  uint64
	Since time.Time
	// Max is 100 unless given. Wait is how long to wait for a first record.
	Max  int
	Wait time.Duration
}

// Read returns records of a topic, bus, stream, bucket or table.
func (c *Client) Read(ctx context.Context, app, kind, name string, query ReadQuery) (*wire.StreamRecords, error) {
	values := url.Values{}
	if query.From > 0 {
		values.Set("from", strconv.FormatUint(query.From, 10))
	}
	setTime(values, "since", query.Since)
	setCount(values, "max", query.Max)
	if query.Wait > 0 {
		values.Set("wait", query.Wait.String())
	}
	var out wire.StreamRecords
	return &out, c.fetch(ctx, http.MethodGet, withQuery(appPath(app, "sources", kind, name, "events"), values), nil, &out, true)
}

func setCount(values url.Values, key string, n int) {
	if n > 0 {
		values.Set(key, strconv.Itoa(n))
	}
}

// Receive takes messages of a queue; none is no error. They are the caller's until they
// are settled or their time is over. It is not sent again after an unknown outcome: the
// first answer's messages come back by themselves.
func (c *Client) Receive(ctx context.Context, app, queue string, in wire.ReceiveRequest) ([]wire.Received, error) {
	var out wire.List[wire.Received]
	err := c.fetch(ctx, http.MethodPost, appPath(app, "sources", "queue", queue, "receive"), in, &out, false)
	return out.Items, err
}

// Settle says what became of received messages. [ErrConflict] means that one of them is
// not the caller's any more; then none was settled.
func (c *Client) Settle(ctx context.Context, app, queue string, leases ...wire.Settlement) error {
	return c.fetch(ctx, http.MethodPost, appPath(app, "sources", "queue", queue, "settle"), wire.SettleRequest{Leases: leases}, nil, false)
}

// Backlog counts what waits in an app.
func (c *Client) Backlog(ctx context.Context, app string) (*wire.Backlog, error) {
	var out wire.Backlog
	return &out, c.fetch(ctx, http.MethodGet, appPath(app, "backlog"), nil, &out, true)
}

// BrowseQuery selects messages of a queue.
type BrowseQuery struct {
	// Dead means the dead letters, else all others.
	Dead bool
	// After is the place of the last message that is known already.
	After uint64
	Max   int // 100 unless given
}

// Browse looks at messages without receiving them. kind is "queue", "trigger", "async" or
// "send", and name that of the queue, trigger or function.
func (c *Client) Browse(ctx context.Context, app, kind, name string, query BrowseQuery) (*wire.StoredEvents, error) {
	values := url.Values{}
	if query.Dead {
		values.Set("dead", "true")
	}
	if query.After > 0 {
		values.Set("after", strconv.FormatUint(query.After, 10))
	}
	setCount(values, "max", query.Max)
	var out wire.StoredEvents
	return &out, c.fetch(ctx, http.MethodGet, withQuery(appPath(app, "backlog", kind, name), values), nil, &out, true)
}

// Purge deletes messages that are not at work, and returns how many. kind and name are
// those of Browse.
func (c *Client) Purge(ctx context.Context, app, kind, name string, in wire.Selection) (uint64, error) {
	var out wire.Moved
	err := c.fetch(ctx, http.MethodPost, appPath(app, "backlog", kind, name, "purge"), in, &out, true)
	return out.Moved, err
}

// Redrive has dead letters tried again, from their first attempt on, and returns how many.
func (c *Client) Redrive(ctx context.Context, app, kind, name string, seqs ...uint64) (uint64, error) {
	var out wire.Moved
	err := c.fetch(ctx, http.MethodPost, appPath(app, "backlog", kind, name, "redrive"), wire.Selection{Seqs: seqs}, &out, true)
	return out.Moved, err
}
