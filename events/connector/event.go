package connector

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/errdefs"
)

// This file holds what the engines share when they turn records into events.

// MaxBatchBytes bounds a batch of several records. Its messages may hold their keys and headers twice.
const MaxBatchBytes = 3 << 20

// ExpectRepeats is the remedy of an incident after which a consumer continues at an earlier position.
const ExpectRepeats = "check for events that ran twice"

// maxIDName keeps an ID within the 64 bytes of a request ID.
const maxIDName = 20

// EventID returns NAME-POSITION-HASH. The hash tells apart topics or streams whose names begin
// alike, by their identity, and records that reuse a position, by their time.
func EventID(name, identity string, time int64, position ...int64) string {
	h := fnv.New64a()
	id := append(make([]byte, 0, 128), identity...)
	_, _ = h.Write(binary.BigEndian.AppendUint64(id, uint64(time))) // a hash does not fail
	id = append(id[:0], strings.ToValidUTF8(strings.ReplaceAll(name[:min(len(name), maxIDName)], ",", ""), "")...)
	for _, n := range position {
		id = strconv.AppendInt(append(id, '-'), n, 10)
	}
	return string(strconv.AppendUint(append(id, '-'), h.Sum64()>>13, 36))
}

// Binding is how a protocol carries CloudEvents. Its value starts the names of their headers.
type Binding string

// Only NATS percent-encodes the headers, and may have a structured event without a content type.
const BindingKafka, BindingNATS Binding = "ce_", "ce-"

// Unwrap gives m the ID, type, source and data of the CloudEvent that it carries, as a bus does. It
// leaves any other message alone, also a malformed event. A structured event's body gets shorter.
func Unwrap(m *eventspb.Message, b Binding) (found, structured bool) {
	contentType := m.GetContentType()
	marked := false
	for name := range m.GetAttributes() {
		marked = marked || len(name) > len(b) && strings.EqualFold(name[len(b):], "specversion")
	}
	undeclared := !marked && contentType == ""
	if b == BindingNATS && undeclared && bytes.Contains(m.GetBody(), []byte(`"specversion"`)) {
		contentType = cloudevent.StructuredType
	}
	structured = strings.HasPrefix(strings.ToLower(contentType), "application/cloudevents+json")
	if !structured && !marked {
		return false, false
	}
	header := http.Header{"Content-Type": {contentType}}
	others := events.SenderAttributes(m.GetAttributes())
	for name, a := range others {
		rest, ok := strings.CutPrefix(strings.ToLower(name), string(b))
		if !ok {
			continue
		}
		delete(others, name)
		if rest == "datacontenttype" && !structured {
			header.Set("Content-Type", a.Value)
		} else if b == BindingNATS {
			header.Set("ce-"+rest, a.Value)
		} else {
			header.Set("ce-"+rest, strings.ReplaceAll(strings.ReplaceAll(a.Value, "%", "%25"), `"`, "%22"))
		}
	}
	all, err := cloudevent.Parse(header, m.GetBody())
	if err != nil || len(all) != 1 || strings.HasPrefix(header.Get("Content-Type"), "application/cloudevents-batch") {
		return false, false
	}
	e := format.FromCloudEvent(all[0])
	for name, a := range others {
		events.SetAttribute(e.Attributes, name, a)
	}
	m.Id = cmp.Or(e.GetId(), m.GetId())
	m.Key = cmp.Or(m.GetKey(), e.GetKey())
	m.ContentType = e.GetContentType()
	m.Attributes = e.GetAttributes()
	m.Body = e.GetBody()
	return true, structured
}

// Declined marks the error of a [Producer] whose server has stored none of the messages. Unlike
// after [ErrRefused], the same request may succeed later.
func Declined(err error) error {
	problem, remedy := errdefs.Explain(err, "")
	return Explain(errdefs.New(errdefs.ErrConflict, problem), remedy)
}
