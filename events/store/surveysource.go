package store

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// source reads the entries that a zone map covers, within one view.
type source interface {
	// each visits the entries from a key on, in order, until visit returns false.
	each(from string, visit func(key string, value []byte) bool)
	facts(key string, value []byte) facts
	surveyed(key string, value []byte) *eventspb.Surveyed
}

// listSource reads a queue's live messages or dead letters. Its keys are sequence numbers.
type listSource struct {
	*survey
	queue string
	list  uint64
	dead  bool
}

func seqOfKey(key string) uint64 {
	seq, _ := cutNumber([]byte(key))
	return seq
}

func (s listSource) each(from string, visit func(string, []byte) bool) {
	if s.group == 0 {
		s.v.each(messages, number(nil, s.list), scopedKey(s.list, from), func(key, value []byte) bool { return visit(string(key[8:]), value) })
		return
	}
	for after := max(seqOfKey(from), 1) - 1; ; {
		seqs := s.v.groupSeqs(s.list, s.group, after, zoneSize+1)
		for _, seq := range seqs {
			if !visit(string(number(nil, seq)), s.v.get(messages, seqKey(s.list, seq))) {
				return
			}
			after = seq
		}
		if len(seqs) <= zoneSize {
			return
		}
	}
}

func (s listSource) facts(_ string, value []byte) facts {
	s.reads++
	h, _ := s.v.unpack(messages, value)
	f := facts{class: class{stage: eventspb.Stage_STAGE_READY}, acceptedMs: h.GetAcceptedUnixMs()}
	if h.GetReason() != "" {
		f.cause, f.errorType = events.CauseOf(h.GetReason())
	}
	switch {
	case s.dead:
		f.stage = eventspb.Stage_STAGE_FAILED
	case h.GetDueMs() <= s.nowMs:
	case h.GetReason() == "":
		f.stage, f.changesMs = eventspb.Stage_STAGE_DELAYED, h.GetDueMs()
	default:
		f.stage, f.changesMs = eventspb.Stage_STAGE_RETRYING, h.GetDueMs()
	}
	return f
}

func (s listSource) surveyed(key string, value []byte) *eventspb.Surveyed {
	m := s.v.stored(s.queue, seqOfKey(key), value)
	if s.dead {
		m.State = eventspb.State_STATE_DEAD
	}
	input := inputOf(m.GetMessage())
	return &eventspb.Surveyed{Message: brief(m), Input: input}
}

// inputOf returns the first characters of a payload, or "" unless it is text.
func inputOf(m *eventspb.Message) string {
	const most = 120
	if m.GetContentType() == ChangeType || !utf8.Valid(m.GetBody()) {
		return ""
	}
	return fmt.Sprintf("%.*s", most, m.GetBody())
}

// resultSource reads the results of an app's asynchronous calls. Its keys are the calls' IDs.
type resultSource struct {
	*survey
	keyspace uint64
}

func (s resultSource) each(from string, visit func(string, []byte) bool) {
	if s.group == 0 {
		s.v.each(items, number(nil, s.keyspace), scopedKey(s.keyspace, from), func(key, value []byte) bool { return visit(string(key[8:]), value) })
		return
	}
	prefix := groupItemKey(s.group, s.keyspace, "")
	s.v.each(groupItems, prefix, groupItemKey(s.group, s.keyspace, from), func(key, _ []byte) bool {
		id := string(key[len(prefix):])
		return visit(id, s.v.get(items, scopedKey(s.keyspace, id)))
	})
}

func (s resultSource) item(value []byte) *eventspb.Item {
	stored := &storepb.Item{}
	if err := proto.Unmarshal(value, stored); err != nil {
		s.v.corrupt(items, err)
	}
	return stored.GetItem()
}

func (s resultSource) facts(key string, value []byte) facts {
	s.reads++
	item := s.item(value)
	var r struct { // a part of dispatch.Result
		Function string    `json:"function"`
		Status   string    `json:"status"`
		Reason   string    `json:"reason"`
		Accepted time.Time `json:"accepted"`
	}
	_ = json.Unmarshal(item.GetValue(), &r) // anything else has no stage, and so is not counted
	f := facts{class: class{function: r.Function}, acceptedMs: r.Accepted.UnixMilli()}
	if removed := item.GetRemoved(); removed != nil {
		f.acceptedMs = removed.GetTimeUnixMs()
	}
	switch {
	case r.Status == "succeeded":
		f.stage = eventspb.Stage_STAGE_SUCCEEDED
	case r.Status == "cancelled":
		f.stage = eventspb.Stage_STAGE_CANCELLED
	case r.Status == "failed" && !s.hasMessage(key):
		f.stage = eventspb.Stage_STAGE_FAILED
		f.cause, f.errorType = events.CauseOf(r.Reason)
	}
	return f
}

// hasMessage reports whether a call has a dead letter, or has been redriven. The survey then finds it in its queue.
func (s resultSource) hasMessage(id string) bool {
	_, app, _, _ := events.Split(s.req.GetResults()) // the keyspace exists, so its name is valid
	if s.v.find(events.Name(events.KindAsync, app, ""), id) != nil {
		return true
	}
	at := strings.LastIndexByte(id, '@') // see dispatch.CallID
	return at > 0 && (s.v.find(events.Name(events.KindTrigger, app, id[at+1:]), id[:at]) != nil || s.v.find(events.Name(events.KindQueue, app, id[at+1:]), id[:at]) != nil)
}

func (s resultSource) surveyed(_ string, value []byte) *eventspb.Surveyed {
	return &eventspb.Surveyed{Result: s.item(value)}
}
