package trigger

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/trigger/ticks"
)

// Region is the region in the names that AWS's shapes have. The account is the app.
const Region = "covey"

// AttributeIDs carries the ids of a batch in the format "raw", in order and separated by
// commas, for functions that name those which failed.
const AttributeIDs = "event-ids"

// payloadOf returns what makes the input of a trigger's function.
func payloadOf(t *clusterpb.Trigger) func(string, []*eventspb.Delivery) (*dispatch.Payload, error) {
	return func(_ string, batch []*eventspb.Delivery) (*dispatch.Payload, error) {
		switch t.GetFormat() {
		case "lambda":
			return lambda(t, batch)
		case "cloudevents":
			return cloudEvents(t, batch)
		default:
			return raw(t, batch)
		}
	}
}

// identifierOf returns what a function calls a message of its batch by when it reports
// failures, if that is not the message's id.
func identifierOf(t *clusterpb.Trigger) func(*eventspb.Delivery) string {
	kind, _ := sourceOf(t)
	switch {
	case t.GetFormat() != "lambda":
		return nil
	case kind == state.StreamSource:
		return func(d *eventspb.Delivery) string { return strconv.FormatUint(d.GetClaim().GetSeq(), 10) }
	case kind == state.TableSource:
		return func(d *eventspb.Delivery) string {
			return strconv.FormatUint(rowOf("", d.GetMessage(), changeOf(d.GetMessage())).Revision, 10)
		}
	}
	return nil
}

// sourceOf returns the kind and name of what a trigger listens to.
func sourceOf(t *clusterpb.Trigger) (state.SourceKind, string) {
	if s := t.GetSource(); s != nil {
		return state.SourceKind(s.GetKind()), s.GetName()
	}
	return "schedule", t.GetName()
}

// raw hands over the contents themselves: one as it is, several as a JSON list.
func raw(t *clusterpb.Trigger, batch []*eventspb.Delivery) (*dispatch.Payload, error) {
	if t.GetBatch() <= 1 && len(batch) == 1 {
		m := batch[0].GetMessage()
		body, contentType := content(t, m)
		return &dispatch.Payload{Body: body, ContentType: contentType, Attributes: attributes(m)}, nil
	}
	list, ids := make([]any, len(batch)), make([]string, len(batch))
	for i, d := range batch {
		body, _ := content(t, d.GetMessage())
		list[i], ids[i] = value(body), d.GetMessage().GetId()
	}
	body, err := json.Marshal(list)
	if err != nil {
		return nil, fmt.Errorf("encode %d events: %w", len(batch), err)
	}
	return &dispatch.Payload{Body: body, ContentType: "application/json", Attributes: map[string]string{AttributeIDs: strings.Join(ids, ",")}}, nil
}

// content is what a message is about. A change to an item is told in JSON.
func content(t *clusterpb.Trigger, m *eventspb.Message) (body []byte, contentType string) {
	if t.GetSchedule() != nil && t.GetSchedule().GetInput() == "" {
		return tick(t, m), "application/json"
	}
	c := changeOf(m)
	if c == nil {
		return m.GetBody(), m.GetContentType()
	}
	var detail any
	if kind, name := sourceOf(t); kind == state.BucketSource {
		detail = objectDetail(objectOf(t.GetName(), name, m, c))
	} else {
		detail = rowDetail(rowOf(name, m, c))
	}
	body, err := json.Marshal(detail)
	if err != nil {
		return nil, "application/json" // all of it is text or was checked to be JSON
	}
	return body, "application/json"
}

// attributes are what a function sees of a message beside its content.
func attributes(m *eventspb.Message) map[string]string {
	out := map[string]string{"event-id": m.GetId()}
	for name, v := range m.GetAttributes() {
		switch {
		case name == events.AttrDepth, name == events.AttrTrace, name == events.AttrCaller, strings.HasPrefix(name, events.ReservedPrefix):
		default:
			out[name] = v
		}
	}
	if m.GetKey() != "" {
		out["event-key"] = m.GetKey()
	}
	return out
}

func origin(t *clusterpb.Trigger) format.Origin {
	return format.Origin{Region: Region, Account: t.GetApp()}
}

// message is a delivery as the shapes have it.
func message(t *clusterpb.Trigger, d *eventspb.Delivery) format.Message {
	m, at := d.GetMessage(), time.UnixMilli(d.GetMessage().GetTimeUnixMs())
	_, name := sourceOf(t)
	body, contentType := content(t, m)
	own := attributes(m)
	delete(own, "event-id")
	delete(own, "event-key")
	out := format.Message{
		ID: m.GetId(), Source: name, Type: own[events.AttrType], Subject: own[events.AttrSubject], Time: at, FirstAttempt: at,
		Key: m.GetKey(), Attributes: own, ContentType: contentType, Body: body, Position: d.GetClaim().GetSeq(), Attempt: int(d.GetClaim().GetAttempt()),
	}
	delete(own, events.AttrType)
	delete(own, events.AttrSubject)
	return out
}

// busSource is who sent an event of a bus.
func busSource(t *clusterpb.Trigger, m *eventspb.Message) string {
	if s := m.GetAttributes()[events.AttrSource]; s != "" {
		return s
	}
	kind, name := sourceOf(t)
	return "covey." + string(kind) + "." + name
}

// document is what a trigger's pattern is matched against: the event as EventBridge has
// it, whatever its source.
func document(t *clusterpb.Trigger, m *eventspb.Message) ([]byte, error) {
	sm := message(t, &eventspb.Delivery{Message: m})
	sm.Source = busSource(t, m)
	if len(sm.Body) == 0 || !json.Valid(sm.Body) {
		text, err := json.Marshal(string(sm.Body))
		if err != nil {
			return nil, fmt.Errorf("encode content: %w", err)
		}
		sm.Body = text
	}
	return format.EventBridge(origin(t), sm)
}

// lambda shapes events as AWS Lambda's own sources do.
func lambda(t *clusterpb.Trigger, batch []*eventspb.Delivery) (*dispatch.Payload, error) {
	kind, name := sourceOf(t)
	from := origin(t)
	var body []byte
	var err error
	switch kind {
	case state.BucketSource:
		objects := make([]format.Object, len(batch))
		for i, d := range batch {
			objects[i] = objectOf(t.GetName(), name, d.GetMessage(), changeOf(d.GetMessage()))
		}
		body, err = format.S3(from, objects)
	case state.TableSource:
		rows := make([]format.Change, len(batch))
		for i, d := range batch {
			rows[i] = rowOf(name, d.GetMessage(), changeOf(d.GetMessage()))
		}
		body, err = format.DynamoDB(from, rows)
	case state.QueueSource, state.TopicSource, state.StreamSource:
		messages := make([]format.Message, len(batch))
		for i, d := range batch {
			messages[i] = message(t, d)
		}
		switch kind {
		case state.QueueSource:
			body, err = format.SQS(from, messages)
		case state.TopicSource:
			body, err = format.SNS(from, t.GetName(), messages)
		default:
			body, err = format.Kinesis(from, messages)
		}
	default:
		body, err = single(t, batch)
	}
	if err != nil {
		return nil, err
	}
	return &dispatch.Payload{Body: body, ContentType: "application/json"}, nil
}

// single shapes events of sources that AWS hands over one by one; several become a list.
func single(t *clusterpb.Trigger, batch []*eventspb.Delivery) ([]byte, error) {
	list := make([]json.RawMessage, len(batch))
	for i, d := range batch {
		one, err := singleEvent(t, d)
		if err != nil || (len(batch) == 1 && t.GetBatch() <= 1) {
			return one, err
		}
		list[i] = one
	}
	return json.Marshal(list)
}

func singleEvent(t *clusterpb.Trigger, d *eventspb.Delivery) ([]byte, error) {
	if t.GetSchedule() != nil {
		body, _ := content(t, d.GetMessage())
		return body, nil
	}
	return document(t, d.GetMessage())
}

// tick describes the firing of a schedule that has no input of its own, as EventBridge
// does.
func tick(t *clusterpb.Trigger, m *eventspb.Message) []byte {
	at, err := time.Parse(time.RFC3339, m.GetAttributes()[ticks.AttrTick])
	if err != nil {
		at = time.UnixMilli(m.GetTimeUnixMs())
	}
	body, err := format.Scheduled(origin(t), format.Message{ID: m.GetId(), Source: t.GetName(), Time: at})
	if err != nil {
		return nil // it holds names and times only, which always encode
	}
	return body
}

// cloudEvents hands events over in CloudEvents' structured form.
func cloudEvents(t *clusterpb.Trigger, batch []*eventspb.Delivery) (*dispatch.Payload, error) {
	kind, name := sourceOf(t)
	all := make([]cloudevent.Event, len(batch))
	for i, d := range batch {
		m := message(t, d)
		if m.Source = d.GetMessage().GetAttributes()[events.AttrSource]; m.Source == "" {
			m.Source = "/apps/" + t.GetApp() + "/" + string(kind) + "/" + name
		}
		delete(m.Attributes, events.AttrSource)
		if c := changeOf(d.GetMessage()); m.Type == "" && c != nil {
			m.Type = "covey." + string(kind) + "." + what(c)
		}
		if m.Type == "" {
			m.Type = "covey.event"
		}
		all[i] = format.CloudEvent(m)
	}
	if len(all) == 1 && t.GetBatch() <= 1 {
		body, err := all[0].Structured()
		return &dispatch.Payload{Body: body, ContentType: "application/cloudevents+json"}, err
	}
	body, err := cloudevent.Batch(all)
	return &dispatch.Payload{Body: body, ContentType: "application/cloudevents-batch+json"}, err
}
