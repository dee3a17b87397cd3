// Package eventing serves the data of the event system over HTTP: messages, stream
// records, dead letters and table items. Package management serves the definitions.
package eventing

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Broker is the part of the event system that this package uses.
type Broker interface {
	Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error)
	Lease(ctx context.Context, req *eventspb.LeaseRequest) ([]*events.Work, error)
	Settle(ctx context.Context, settles ...*eventspb.Settle) error
	Read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error)
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
	Browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error)
}

// Publisher accepts events and loads their payloads. [publish.Publisher] implements it.
type Publisher interface {
	PublishOnce(ctx context.Context, request string, to state.SourceKey, all ...publish.Event) ([]*eventspb.Receipt, error)
	Payload(ctx context.Context, m *eventspb.Message, limit int64) ([]byte, error)
}

// Messages serves publishing, receiving, backlogs and dead letters.
// It is safe for concurrent use. api.Config documents its fields.
type Messages struct {
	Control   rest.Control
	Events    Broker
	Publisher Publisher
	Calls     Calls
	Past      Past
	Durable   *durable.Engine
	Bodies    *rest.Bodies
	Clock     clock.Clock
}

// Routes lists the endpoints that s serves.
func (s *Messages) Routes() []rest.Route {
	const source = "/v1/apps/{app}/sources/{kind}/{source}"
	const waiting = "/v1/apps/{app}/backlog/{waiting}/{queue}"
	return append([]rest.Route{
		// PublishOne publishes an event, or sends a message to a queue. The body is the payload, or a CloudEvent in
		// binary, structured or batch mode. X-Covey-Attribute-NAME headers become attributes. Requests with the same ID
		// are deduplicated for ten minutes. A full source answers 429.
		{
			Method: "POST", Path: source + "/events", Action: auth.Invoke, Handle: s.publishOne,
			In: rest.Media("*/*"), Out: wire.List[wire.Published]{}, Status: 202, Params: "delay Idempotency-Key X-Covey-Delay-Ms X-Covey-Key X-Covey-Group X-Covey-Priority X-Covey-Replace X-Covey-Request-Id traceparent",
		},
		// Publish publishes several events atomically. On success they are durable on a majority of voters. A full source
		// answers 429.
		{
			Method: "POST", Path: source + "/events/batch", Action: auth.Invoke, Handle: s.publishBatch,
			In: wire.PublishRequest{}, Out: wire.List[wire.Published]{}, Status: 202, Params: "X-Covey-Request-Id",
		},
		// BodyLimit returns the size of the largest event or synchronous call that this node accepts.
		{Method: "GET", Path: "/v1/apps/{app}/body-limit", Action: auth.Invoke, Handle: s.bodyLimit, Out: wire.BodyLimit{}},
		// Read returns the records of a source, in order.
		{Method: "GET", Path: source + "/events", Action: auth.Read, Handle: s.readRecords, Out: wire.StreamRecords{}, Params: "from since max wait"},
		// Receive receives messages from a queue.
		{
			Method: "POST", Path: source + "/receive", Action: auth.Invoke, Handle: s.receive,
			In: wire.ReceiveRequest{}, Out: wire.List[wire.Received]{}, Once: true,
		},
		// Settle settles received messages.
		{Method: "POST", Path: source + "/settle", Action: auth.Invoke, Handle: rest.WithBody(s.settle), In: wire.SettleRequest{}, Once: true},
		// Backlog returns the sizes of an app's queues and streams.
		{Method: "GET", Path: "/v1/apps/{app}/backlog", Action: auth.Read, Handle: s.backlog, Out: wire.Backlog{}},
		// Browse lists messages in order, without receiving them.
		{Method: "GET", Path: waiting, Action: auth.Read, Handle: s.browse, Out: wire.StoredEvents{}, Params: "dead group cause after max"},
		// Purge deletes messages that are not in flight.
		{Method: "POST", Path: waiting + "/purge", Action: auth.Deploy, Handle: s.purge, In: wire.Selection{}, Out: wire.Moved{}},
		// Retry makes the messages due that wait for a retry.
		{Method: "POST", Path: waiting + "/retry", Action: auth.Deploy, Handle: s.retry, Out: wire.Moved{}},
		// Redrive redrives dead letters.
		{Method: "POST", Path: waiting + "/redrive", Action: auth.Deploy, Handle: s.redrive, In: wire.Selection{}, Out: wire.Moved{}},
	}, s.surveyRoutes()...)
}

const (
	// maxBatch limits the number of events per request.
	maxBatch = 10_000
	// maxListed limits the payload of one event in a list, which has only the size of a larger one.
	// maxPage limits their total.
	maxListed, maxPage = 256 << 10, 8 << 20
	// defaultListed is the default page size.
	defaultListed = 100
	maxListedMany = 1000
)

// publishOne serves POST …/events. The body is one payload, or CloudEvents in any mode.
// Retries with the same request id are deduplicated.
func (s *Messages) publishOne(c *rest.Request) error {
	body, err := s.Bodies.Read(c.W, c.R, nil)
	if err != nil {
		return err
	}
	defer s.Bodies.Put(body)
	q := c.Query()
	delay := q.Duration("delay", -1) // -1 selects the queue's default
	if q.Err != nil {
		return q.Err
	}
	if strings.Contains(strings.ToLower(rest.Header(c.R, "Content-Type")), "cloudevents") {
		if err := rest.ReserveJSON(c.R.Context(), body); err != nil {
			return err
		}
	}
	all, err := cloudevent.Parse(c.R.Header, body)
	if err != nil && !errors.Is(err, cloudevent.ErrNone) {
		return rest.BadRequest(err.Error())
	}
	var out []publish.Event
	for _, e := range all {
		// It passes through several structs and maps before it is stored.
		if err := budget.From(c.R.Context()).Take(int64(1<<10 + 192*len(e.Extensions))); err != nil {
			return err
		}
		out = append(out, fromCloudEvent(c, e))
	}
	if errors.Is(err, cloudevent.ErrNone) {
		out = []publish.Event{{ContentType: rest.Header(c.R, "Content-Type"), Body: body, Attributes: external(c, attributesOf(c.R))}}
	}
	given, err := submission.FromHeaders(c.R)
	if err != nil {
		return err
	}
	if given.Dedup != "" && len(out) > 1 {
		return rest.BadRequest(wire.HeaderIdempotencyKey + " names one event; send several to …/events/batch, each with its dedup")
	}
	if rest.Header(c.R, wire.HeaderDelay) != "" {
		delay = time.Duration(given.DelayMS) * time.Millisecond // ApplyToEvent checks its range
	}
	for i := range out {
		e := &out[i]
		options := given
		options.OrderKey = cmp.Or(given.OrderKey, rest.Header(c.R, wire.HeaderKey), e.Key)
		if err := submission.ApplyToEvent(e, options); err != nil {
			return err
		}
		e.Delay = delay
	}
	return s.publish(c, out)
}

// bodyLimit serves GET …/body-limit, so that a client can stop reading a payload from a pipe.
func (s *Messages) bodyLimit(c *rest.Request) error {
	return c.Reply(http.StatusOK, wire.BodyLimit{MaxBytes: s.Bodies.Max})
}

// attributesOf extracts the event's attributes from the request headers.
func attributesOf(r *http.Request) map[string]string {
	all := map[string]string{}
	maps.Copy(all, rest.Attributes(r))
	if trace := rest.Header(r, "Traceparent"); trace != "" {
		all[events.AttrTrace] = trace
	}
	return all
}

func external(c *rest.Request, attributes map[string]string) map[string]string {
	return events.ExternalAttributes(string(c.Caller.ID), attributes)
}

// fromCloudEvent preserves every attribute of e.
func fromCloudEvent(c *rest.Request, e cloudevent.Event) publish.Event {
	m := format.FromCloudEvent(e)
	m.Attributes[events.AttrCaller] = string(c.Caller.ID)
	return publish.Event{ID: m.GetId(), Key: m.GetKey(), ContentType: m.GetContentType(), Body: m.GetBody(), Attributes: m.GetAttributes()}
}

// publishBatch serves POST …/events/batch.
func (s *Messages) publishBatch(c *rest.Request) error {
	var in wire.PublishRequest
	if err := c.DecodeUpTo(&in, s.Bodies.Max); err != nil {
		return err
	}
	if len(in.Events) == 0 || len(in.Events) > maxBatch {
		return rest.BadRequest("events: 1 to " + strconv.Itoa(maxBatch) + " are allowed per request")
	}
	out := make([]publish.Event, len(in.Events))
	for i := range in.Events {
		e := &in.Events[i]
		out[i] = publish.Event{
			ID: e.ID, ContentType: e.ContentType, Attributes: external(c, e.Attributes), Body: e.Content(), Delay: -1,
		}
		options := wire.CallOptions{Group: e.Group, Priority: e.Priority, OrderKey: e.Key, Dedup: e.Dedup, Replace: e.Replace}
		if err := submission.ApplyToEvent(&out[i], options); err != nil {
			return fmt.Errorf("events[%d]: %w", i, err)
		}
		if e.ID != "" && !wire.ValidRequestID(e.ID) {
			return rest.BadRequest("events[" + strconv.Itoa(i) + "]: the id must have at most 64 letters, digits, dots, underscores and hyphens")
		}
		if e.DelayMS != nil {
			out[i].Delay = time.Duration(min(max(*e.DelayMS, 0), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		}
	}
	return s.publish(c, out)
}

// publish stores events and responds with their receipts.
func (s *Messages) publish(c *rest.Request, all []publish.Event) error {
	if s.Publisher == nil {
		return rest.ErrNoEvents
	}
	receipts, err := s.Publisher.PublishOnce(c.R.Context(), c.ID, rest.SourceKey(c), all...)
	if err != nil {
		return err
	}
	out := wire.List[wire.Published]{Items: make([]wire.Published, len(receipts))}
	for i, r := range receipts {
		out.Items[i] = wire.Published{ID: r.GetId(), Position: r.GetSeq(), Duplicate: r.GetDuplicate()}
	}
	return c.Reply(http.StatusAccepted, out)
}

// readRecords serves GET …/events. It starts at a position (?from=) or a time
// (?since=), and waits up to ?wait= for the first record.
func (s *Messages) readRecords(c *rest.Request) error {
	stream, err := s.streamOf(rest.SourceKey(c))
	if err != nil {
		return err
	}
	q := c.Query()
	req := &eventspb.ReadRequest{Stream: stream, From: q.Uint("from"), Max: listMax(q)}
	req.WaitMs = min(q.Duration("wait", 0), events.MaxWait).Milliseconds()
	if since := q.Time("since"); !since.IsZero() {
		req.SinceUnixMs = since.UnixMilli()
	}
	if q.Err != nil {
		return q.Err
	}
	ctx, cancel := c.UntilDrain()
	defer cancel()
	page, err := s.Events.Read(ctx, req)
	if err != nil {
		return err
	}
	if gap := publish.Gap(req, page); gap != "" {
		c.W.Header().Add(wire.HeaderWarning, gap)
	}
	out := wire.StreamRecords{Items: []wire.StreamRecord{}, Next: page.GetNext()}
	room := &pageBudget{each: maxListed, all: maxPage}
	for _, r := range page.GetRecords() {
		if room.endsPage() {
			out.Next = r.GetPosition()
			break
		}
		out.Items = append(out.Items, wire.StreamRecord{Position: r.GetPosition(), Event: s.eventOf(ctx, r.GetMessage(), room)})
	}
	return c.Reply(http.StatusOK, out)
}

// streamOf returns the name of a source's records in the event system.
func (s *Messages) streamOf(key state.SourceKey) (string, error) {
	if key.Kind == state.QueueSource {
		return "", rest.BadRequest("a queue cannot be read like a stream; receive its messages or list its backlog")
	}
	return s.nameOf(key)
}

// nameOf returns the name of a source's data in the event system.
func (s *Messages) nameOf(key state.SourceKey) (string, error) {
	if s.Events == nil {
		return "", rest.ErrNoEvents
	}
	source := s.Control.View().Source(key)
	if source == nil {
		return "", rest.NoSource(key)
	}
	return events.SourceName(source), nil
}

// listMax reads ?max=.
func listMax(q *rest.Query) int32 {
	return int32(min(q.Int("max", defaultListed, 1, math.MaxInt32), maxListedMany))
}

// pageBudget is the number of payload bytes allowed per event, and left in the whole
// response.
type pageBudget struct{ each, all int64 }

// endsPage reports whether the next event might lose its payload, and so belongs on the next page.
func (b *pageBudget) endsPage() bool { return b.all < maxPage/4 }

// eventOf converts a message to its API form. If the payload is unavailable or over
// budget, it reports only the size.
func (s *Messages) eventOf(ctx context.Context, m *eventspb.Message, room *pageBudget) wire.Event {
	left := room.all
	e, _ := s.readEvent(ctx, m, room)
	encoded, _ := json.Marshal(e) // an event always encodes, in up to six times its size
	room.all = max(left-int64(len(encoded)), 0)
	return e
}

// readEvent is like eventOf, and also says why a payload is missing.
func (s *Messages) readEvent(ctx context.Context, m *eventspb.Message, room *pageBudget) (wire.Event, error) {
	e := wire.Event{
		ID: m.GetId(), Key: m.GetKey(), ContentType: m.GetContentType(), Attributes: m.GetAttributes(),
		Time: time.UnixMilli(m.GetTimeUnixMs()).UTC(), Group: m.GetGroup(), Priority: events.PriorityName(m.GetPriority()),
	}
	if m.GetContentType() == store.ChangeType {
		s.renderChange(&e, m.GetBody(), room)
		return e, nil
	}
	body, err := s.Publisher.Payload(ctx, m, min(room.each, room.all))
	room.all -= int64(len(body))
	switch {
	case err != nil:
		e.Size = m.GetBlobBytes()
	case utf8.Valid(body):
		e.Text = string(body)
	default:
		e.Bytes = body
	}
	return e, err
}

// renderChange gives an event the JSON of a change to a table or a bucket. For a typed table, it also
// replaces the stored key with the item's own.
func (s *Messages) renderChange(e *wire.Event, body []byte, room *pageBudget) {
	e.ContentType = "application/json"
	change := new(eventspb.Change)
	if proto.Unmarshal(body, change) != nil {
		return
	}
	kind, app, name, _ := events.Split(change.GetKeyspace()) // an invalid name finds no source
	source := s.Control.View().Source(state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: name})
	if !typed.Is(source) {
		e.Text = changeText(change)
		return
	}
	items := trigger.TypedChange(source, change)
	e.Key = typed.PlainJSON(items.Keys.Plain())
	text := typed.PlainJSON(wire.TypedItemChange{
		Key: items.Keys.Plain(), Change: strings.ToLower(format.Change{Typed: items}.EventName()), Expired: change.GetExpired(), Old: items.Old.Plain(), New: items.New.Plain(),
	})
	if int64(len(text)) > room.all {
		e.Size = int64(len(text))
		return
	}
	e.Text = text
}

// changeText renders a change to a bucket or a plain table as JSON.
func changeText(change *eventspb.Change) string {
	out := wire.ItemChange{
		Key: change.GetKey(), Change: changeWord(change), Expired: change.GetExpired(),
		OldRevision: change.GetOld().GetRevision(), Revision: change.GetNew().GetRevision(),
	}
	if kind, _, _, err := events.Split(change.GetKeyspace()); err == nil && kind == events.KindTable {
		if change.GetOld() != nil {
			out.Old = new(itemOf(change.GetOld()))
		}
		if change.GetNew() != nil {
			out.New = new(itemOf(change.GetNew()))
		}
	}
	text, _ := json.Marshal(out) // it is empty after an error
	return string(text)
}

func changeWord(change *eventspb.Change) string {
	if change.GetNew() == nil {
		return "removed"
	}
	return "created"
}
