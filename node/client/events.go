package client

import (
	"cmp"
	"context"
	"iter"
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

// Read returns up to query.Max records of a topic, bus, stream, bucket or table. With query.Wait, it returns
// the first that arrive, which may be fewer than the source has by then.
func (c *Client) Read(ctx context.Context, app, kind, name string, query ReadQuery) (*wire.StreamRecords, error) {
	fetch := c.readPage(ctx, app, kind, name, query)
	if query.Wait > 0 {
		return fetch("", query.Max)
	}
	return gather(cmp.Or(query.Max, defaultLimit), fetch, func(earlier, page *wire.StreamRecords) { page.Items = append(earlier.Items, page.Items...) })
}

// ReadPages is [Client.Read] for more records than fit in memory. With query.Wait, it waits for each page.
func (c *Client) ReadPages(ctx context.Context, app, kind, name string, query ReadQuery) iter.Seq2[*wire.StreamRecords, error] {
	return Pages(cmp.Or(query.Max, defaultLimit), c.readPage(ctx, app, kind, name, query))
}

func (c *Client) readPage(ctx context.Context, app, kind, name string, query ReadQuery) func(string, int) (*wire.StreamRecords, error) {
	return func(from string, size int) (*wire.StreamRecords, error) {
		values := url.Values{}
		setString(values, "from", numberOr(from, query.From))
		if from == "" { // a position is more precise
			setTime(values, "since", query.Since)
		}
		setCount(values, "max", min(size, maxPage))
		if query.Wait > 0 {
			values.Set("wait", query.Wait.String())
		}
		return get[wire.StreamRecords](ctx, c, withQuery(appPath(app, "sources", kind, name, "events"), values))
	}
}

func setCount(values url.Values, key string, n int) {
	if n > 0 {
		values.Set(key, strconv.Itoa(n))
	}
}

// Receive leases up to 100 messages until they are settled or their visibility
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
	// Group selects the messages of one group.
	Group string
	// Cause selects those whose last failure has this cause, as a [wire.Survey] names it.
	Cause string
	// After is the sequence number of the last message on the previous page.
	After uint64
	Max   int // default 100
}

// Browse lists up to query.Max messages without leasing them. kind is "queue", "trigger",
// "async" or "send", and name identifies the queue, trigger or function.
func (c *Client) Browse(ctx context.Context, app, kind, name string, query BrowseQuery) (*wire.StoredEvents, error) {
	values := url.Values{}
	setString(values, "group", query.Group)
	setString(values, "cause", query.Cause)
	if query.Dead {
		values.Set("dead", "true")
	}
	return gather(cmp.Or(query.Max, defaultLimit), func(after string, size int) (*wire.StoredEvents, error) {
		setString(values, "after", numberOr(after, query.After))
		setCount(values, "max", size)
		return get[wire.StoredEvents](ctx, c, withQuery(appPath(app, "backlog", kind, name), values))
	}, func(earlier, page *wire.StoredEvents) { page.Items = append(earlier.Items, page.Items...) })
}

// Purge deletes messages that are not in flight and returns the count. See Browse for
// kind and name.
func (c *Client) Purge(ctx context.Context, app, kind, name string, in wire.Selection) (uint64, error) {
	var out wire.Moved
	err := c.fetchWith(ctx, &request{method: http.MethodPost, path: appPath(app, "backlog", kind, name, "purge"), idempotent: true, longPoll: true}, in, &out)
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
	return c.RedriveSelection(ctx, app, kind, name, wire.Selection{Seqs: seqs})
}

// RedriveSelection is Redrive for the dead letters that a selection names.
func (c *Client) RedriveSelection(ctx context.Context, app, kind, name string, in wire.Selection) (uint64, error) {
	var out wire.Moved
	err := c.fetchWith(ctx, &request{method: http.MethodPost, path: appPath(app, "backlog", kind, name, "redrive"), idempotent: true, longPoll: true}, in, &out)
	return out.Moved, err
}
