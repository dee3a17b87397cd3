package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// Publish atomically publishes events to a queue, topic, bus or stream. On success they
// are durable on a majority of voters. Retries after an unknown outcome are
// deduplicated.
func (c *Client) Publish(ctx context.Context, app, kind, name string, events ...wire.Publication) ([]wire.Published, error) {
	var out wire.List[wire.Published]
	path := appPath(app, "sources", kind, name, "events", "batch")
	err := c.fetchWith(ctx, &request{method: http.MethodPost, path: path, idempotent: true, publishes: true}, wire.PublishRequest{Events: events}, &out)
	return out.Items, err
}

// ReadQuery selects records of a source.
type ReadQuery struct {
	// From and Since set the starting position or time. The default is the oldest
	// record.
	From  uint64
	Since time.Time
	// Max defaults to 100. Wait is how long to wait for the first record.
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
	return get[wire.StreamRecords](ctx, c, withQuery(appPath(app, "sources", kind, name, "events"), values))
}

func setCount(values url.Values, key string, n int) {
	if n > 0 {
		values.Set(key, strconv.Itoa(n))
	}
}

// Receive leases zero or more messages until they are settled or their visibility
// timeout expires. It does not retry after an unknown outcome; messages in a lost
// response are redelivered when their leases expire.
func (c *Client) Receive(ctx context.Context, app, queue string, in wire.ReceiveRequest) ([]wire.Received, error) {
	var out wire.List[wire.Received]
	err := c.fetch(ctx, http.MethodPost, appPath(app, "sources", "queue", queue, "receive"), in, &out, false)
	return out.Items, err
}

// Settle reports the outcome of received messages. If any lease was lost, it settles
// nothing and returns [ErrConflict].
func (c *Client) Settle(ctx context.Context, app, queue string, leases ...wire.Settlement) error {
	return c.fetch(ctx, http.MethodPost, appPath(app, "sources", "queue", queue, "settle"), wire.SettleRequest{Leases: leases}, nil, false)
}

// BrowseQuery selects messages of a queue.
type BrowseQuery struct {
	// Dead selects dead letters instead of live messages.
	Dead bool
	// After is the sequence number of the last message on the previous page.
	After uint64
	Max   int // default 100
}

// Browse lists messages without leasing them. kind is "queue", "trigger", "async" or
// "send", and name identifies the queue, trigger or function.
func (c *Client) Browse(ctx context.Context, app, kind, name string, query BrowseQuery) (*wire.StoredEvents, error) {
	values := url.Values{}
	if query.Dead {
		values.Set("dead", "true")
	}
	if query.After > 0 {
		values.Set("after", strconv.FormatUint(query.After, 10))
	}
	setCount(values, "max", query.Max)
	return get[wire.StoredEvents](ctx, c, withQuery(appPath(app, "backlog", kind, name), values))
}

// Purge deletes messages that are not in flight and returns the count. See Browse for
// kind and name.
func (c *Client) Purge(ctx context.Context, app, kind, name string, in wire.Selection) (uint64, error) {
	var out wire.Moved
	err := c.fetch(ctx, http.MethodPost, appPath(app, "backlog", kind, name, "purge"), in, &out, true)
	return out.Moved, err
}

// RetryNow makes the messages due that wait for a retry, and returns the count. They keep their order and their attempts.
func (c *Client) RetryNow(ctx context.Context, app, kind, name string) (uint64, error) {
	var out wire.Moved
	err := c.fetch(ctx, http.MethodPost, appPath(app, "backlog", kind, name, "retry"), wire.Selection{}, &out, true)
	return out.Moved, err
}

// Redrive requeues dead letters with their attempts reset and returns the count.
func (c *Client) Redrive(ctx context.Context, app, kind, name string, seqs ...uint64) (uint64, error) {
	var out wire.Moved
	err := c.fetch(ctx, http.MethodPost, appPath(app, "backlog", kind, name, "redrive"), wire.Selection{Seqs: seqs}, &out, true)
	return out.Moved, err
}
