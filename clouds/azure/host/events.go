package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/eventrecord"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

const (
	// poisonBlobs is the queue that learns of the blobs whose handler keeps failing.
	poisonBlobs = "webjobs-blobtrigger-poison"
	// pastDue is how late a timer's run must be to say so.
	pastDue = 5 * time.Second
	// never stands for the expiry of a message, and lease for the time that it stays hidden.
	never, lease = "9999-12-31T23:59:59Z", 10 * time.Minute
)

// errNothingToDo means that the events do not concern the function.
var errNothingToDo = errors.New("nothing to do")

// PoisonQueue returns the queue to which the host reports the blobs that f cannot process, or "" if the app reads none.
func (a *App) PoisonQueue(f *Function) string {
	if f.Trigger().Service == Blob && a.consumer(Queue, poisonBlobs) != nil {
		return poisonBlobs
	}
	return ""
}

// serveEvents calls a function with a trigger's events. They count as done only once its outputs are stored.
func (h *host) serveEvents(ctx context.Context, f *Function, payload []byte) ([]byte, error) {
	var records []eventrecord.Record
	if len(f.Problems) > 0 {
		return nil, covey.Errorf("Unsupported", "%s", f.problem())
	} else if err := json.Unmarshal(payload, &records); err != nil || len(records) == 0 {
		return nil, covey.Errorf("BadFormat", "the call has no events (%v)", err)
	} else if len(records) > 1 && !f.Trigger().Many {
		return nil, covey.Errorf("BadFormat", "the function %s takes one event at a time; remove batch from the trigger %s", f.Name, f.TriggerName)
	}
	attempt := records[0].Attempt
	in := &invocation{Function: f, id: newGUID()}
	in.values = func() bindingData { return bindingData{in.metadata, objectOf(records[0].Body)} } // so {id} is a message's own field
	if f.Delivery.hasPolicy {
		in.retry = &retryContext{RetryCount: min(attempt, f.Delivery.Attempts) - 1, MaxRetryCount: f.Delivery.Attempts - 1}
	}
	err := h.convert(ctx, in, records)
	if err == nil {
		_, err = h.run(ctx, in)
	}
	failure, _ := errors.AsType[*covey.Error](err)
	last := failure != nil && failure.Unhandled && attempt >= f.Delivery.Attempts
	switch {
	case err == nil, errors.Is(err, errNothingToDo):
		return nil, nil
	case ctx.Err() != nil:
		return nil, stdio.Expired(ctx)
	case last && f.Delivery.Checkpointed:
		// The trigger has more attempts, for crashes and for outputs that could not be stored. This status ends them.
		h.logFailure(ctx, f, err)
		covey.SetStatus(ctx, http.StatusUnprocessableEntity)
		return []byte(err.Error()), nil
	case last && h.app.PoisonQueue(f) != "":
		h.logFailure(ctx, f, err)
		change := objectChangeOf(records[0])
		_, err = covey.Queue(poisonBlobs).Send(ctx, map[string]string{
			"Type": "BlobTrigger", "FunctionId": "Host.Functions." + f.Name, "BlobType": "BlockBlob",
			"ContainerName": change.Bucket.Name, "BlobName": change.Object.Key, "ETag": change.Object.ETag,
		})
	}
	return nil, err
}

// convert sets the value and the metadata of an invocation's trigger.
func (h *host) convert(ctx context.Context, in *invocation, records []eventrecord.Record) error {
	t, first := in.Trigger(), records[0]
	switch t.Service {
	case Timer:
		in.trigger = jsonData(map[string]any{
			"IsPastDue": first.Attempt == 1 && time.Since(first.Time) > pastDue, "Schedule": map[string]any{"AdjustForDST": true},
			"ScheduleStatus": map[string]any{"Last": stamp(time.Time{}), "Next": stamp(first.Next), "LastUpdated": stamp(first.Time)},
		})
	case Queue:
		in.trigger = payloadData(first.Body, t.dataType)
		in.metadata = map[string]any{
			"QueueTrigger": string(first.Body), "Id": first.ID, "DequeueCount": first.Attempt, "PopReceipt": in.id,
			"InsertionTime": stamp(first.Time), "ExpirationTime": never, "NextVisibleTime": stamp(time.Now().Add(lease)),
		}
	case Blob:
		return convertBlob(ctx, in, objectChangeOf(first))
	case CosmosDB:
		return convertChanges(in, records)
	case EventGrid:
		events := each(records, gridEvent)
		in.trigger = jsonData(events)
		if !t.Many {
			in.trigger = jsonData(events[0])
			in.metadata = map[string]any{"data": events[0]["data"]}
			in.values = func() bindingData { return bindingData{events[0]} }
		}
	case EventHub:
		h.convertMessages(in, records, hubMetadata)
		in.metadata["PartitionContext"] = map[string]any{"EventHubName": t.Source, "ConsumerGroup": "$Default", "PartitionId": "0"}
	default:
		h.convertMessages(in, records, busMetadata)
	}
	return nil
}

// convertMessages converts one message, or a batch with an array for each field of the metadata.
func (h *host) convertMessages(in *invocation, records []eventrecord.Record, metadataOf func(eventrecord.Record) map[string]any) {
	t := in.Trigger()
	if !t.Many {
		in.trigger = payloadData(records[0].Body, t.dataType)
		in.metadata = metadataOf(records[0])
		maps.DeleteFunc(in.metadata, func(_ string, value any) bool { return value == nil })
		return
	}
	in.metadata = map[string]any{}
	for _, metadata := range each(records, metadataOf) {
		for name, value := range metadata {
			list, _ := in.metadata[name+"Array"].([]any)
			in.metadata[name+"Array"] = append(list, value)
		}
	}
	switch {
	case h.worker.python, t.dataType == "binary": // the library for Python would encode JSON again
		in.trigger.Blobs = &collection{Bytes: each(records, func(r eventrecord.Record) []byte { return binaryData(r.Body).Bytes })}
	case t.dataType == "string":
		in.trigger.Strings = &collection{String: each(records, func(r eventrecord.Record) string { return string(r.Body) })}
	default:
		in.trigger = jsonData(each(records, valueOf))
	}
}

func hubMetadata(r eventrecord.Record) map[string]any {
	system := map[string]any{"EnqueuedTimeUtc": stamp(r.Time), "Offset": strconv.FormatUint(r.Position, 10), "SequenceNumber": r.Position, "PartitionKey": orNil(r.Key)}
	all := maps.Clone(system)
	all["SystemProperties"] = system
	all["Properties"] = r.Attributes
	return all
}

func busMetadata(r eventrecord.Record) map[string]any {
	return map[string]any{
		"MessageId": r.ID, "DeliveryCount": r.Attempt, "SequenceNumber": r.Position, "EnqueuedTimeUtc": stamp(r.Time), "ExpiresAtUtc": never,
		"LockToken": newGUID(), "ContentType": orNil(r.ContentType), "PartitionKey": orNil(r.Key),
		"Subject": orNil(r.Attributes["subject"]), "Label": orNil(r.Attributes["subject"]),
		"CorrelationId": orNil(r.Attributes["correlationId"]), "ReplyTo": orNil(r.Attributes["replyTo"]),
		"ApplicationProperties": r.Attributes, "UserProperties": r.Attributes,
	}
}

// gridEvent returns an event of Event Grid or a CloudEvent as it is, and wraps any other.
func gridEvent(r eventrecord.Record) map[string]any {
	event := objectOf(r.Body)
	if event["specversion"] != nil {
		return event
	}
	all := map[string]any{
		"id": r.ID, "topic": r.Attributes["source"], "subject": r.Attributes["subject"], "eventType": r.Attributes["type"],
		"eventTime": stamp(r.Time), "dataVersion": "", "metadataVersion": "1",
	}
	if event["eventType"] == nil {
		all["data"] = valueOf(r)
		return all
	}
	for name, value := range event {
		if value != nil {
			all[name] = value
		}
	}
	return all
}

// objectChange is the event of a bucket.
type objectChange struct {
	Bucket struct{ Name string }
	Object struct{ Key, ETag string }
}

func objectChangeOf(r eventrecord.Record) (c objectChange) {
	_ = json.Unmarshal(r.Body, &c) // without a key, the read fails
	return c
}

// convertBlob reads the object, if its name fits the trigger's pattern and it still exists.
func convertBlob(ctx context.Context, in *invocation, c objectChange) error {
	t := in.Trigger()
	names := newPattern("", Parts(cmp.Or(t.Key, "{name}")))
	found := names.FindStringSubmatch(c.Object.Key)
	if c.Object.Key == "" {
		return covey.Errorf("BadFormat", "the function %s needs the events of a bucket; change the trigger %s", in.Name, in.TriggerName)
	} else if found == nil {
		return errNothingToDo
	}
	item, content, err := readBlob(ctx, c.Bucket.Name, c.Object.Key)
	if errors.Is(err, covey.ErrNotFound) {
		covey.Logger(ctx).Info("skipped " + c.Bucket.Name + "/" + c.Object.Key + " for " + in.Name + ", because it has been deleted")
		return errNothingToDo
	} else if err != nil {
		return covey.Errorf("InputFailed", "read the blob for %s: %v", in.Name, err)
	}
	in.trigger = payloadData(content, cmp.Or(strings.TrimPrefix(t.dataType, "undefined"), "binary"))
	in.metadata = map[string]any{}
	for i, name := range names.names {
		in.metadata[name] = found[i+1]
	}
	if item.Metadata == nil {
		item.Metadata = map[string]string{}
	}
	path := c.Bucket.Name + "/" + c.Object.Key
	maps.Copy(in.metadata, map[string]any{
		"BlobTrigger": path, "Metadata": item.Metadata, "Uri": (&url.URL{Scheme: "https", Host: "covey.invalid", Path: "/" + path}).String(),
		"Properties": map[string]any{
			"ContentLength": item.Size, "Length": item.Size, "ContentType": item.ContentType, "ETag": c.Object.ETag,
			"LastModified": stamp(item.Modified), "BlobType": "BlockBlob",
		},
	})
	in.values = func() bindingData { return bindingData{in.metadata} }
	return nil
}

// convertChanges lists the documents that were written. Cosmos DB does not report deletions.
func convertChanges(in *invocation, records []eventrecord.Record) error {
	var documents []map[string]any
	for _, r := range records {
		if document, ok := objectOf(r.Body)["new"].(map[string]any); ok {
			document["_ts"] = r.Time.Unix()
			document["_lsn"] = r.Position
			documents = append(documents, document)
		}
	}
	if documents == nil {
		return errNothingToDo
	}
	in.trigger = jsonData(documents)
	in.values = func() bindingData { return nil }
	return nil
}

// valueOf returns a body as JSON if it is that, and else as a string.
func valueOf(r eventrecord.Record) any {
	if json.Valid(r.Body) {
		return json.RawMessage(r.Body)
	}
	return string(r.Body)
}

func each[T any](records []eventrecord.Record, convert func(eventrecord.Record) T) []T {
	all := make([]T, len(records))
	for i, r := range records {
		all[i] = convert(r)
	}
	return all
}

func orNil(text string) any {
	if text == "" {
		return nil
	}
	return text
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
