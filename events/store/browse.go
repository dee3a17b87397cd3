package store

import (
	"iter"
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Browse lists messages of a queue, or finds some by their IDs. If the request asks for the leased ones,
// leased has their sorted sequence numbers.
func (st *Store) Browse(req *eventspb.BrowseRequest, leased ...uint64) (*eventspb.BrowseResponse, error) {
	res := &eventspb.BrowseResponse{}
	err := st.read(func(v *view) {
		if req.GetId() != "" {
			if s := v.find(req.GetPrefix(), req.GetId()); s != nil {
				res.Messages = append(res.Messages, s)
			}
			return
		}
		if ids := req.GetIds(); len(ids) > 0 {
			for _, id := range ids[:min(len(ids), pageEntries)] {
				if s := v.find(req.GetPrefix(), id); s != nil {
					res.Messages = append(res.Messages, brief(s))
				}
			}
			return
		}
		page := newPage(req.GetMax())
		for s := range v.browsed(req, page.limit+1, leased) {
			if req.GetDead() {
				s.State = eventspb.State_STATE_DEAD
			}
			if req.GetBrief() {
				s = brief(s)
			}
			res.More = !page.add(proto.Size(s))
			if res.More {
				return
			}
			res.Messages = append(res.Messages, s)
		}
	})
	return res, err
}

// browsed yields the messages that a request lists. It may stop after max.
func (v *view) browsed(req *eventspb.BrowseRequest, max int, leased []uint64) iter.Seq[*eventspb.Stored] {
	queue := req.GetQueue()
	list := v.queue(queue).GetWaiting()
	if req.GetDead() {
		list = v.queue(queue).GetDead()
	}
	switch {
	case req.GetLeased():
		return func(yield func(*eventspb.Stored) bool) {
			for _, seq := range leased {
				if value := v.get(messages, seqKey(list.GetId(), seq)); value != nil && !yield(v.stored(queue, seq, value)) {
					return
				}
			}
		}
	case req.GetGroup() != "":
		return v.groupAfter(queue, list, v.groupID(queue, req.GetGroup()), req.GetAfter(), max)
	}
	return v.messagesAfter(queue, list, req.GetAfter())
}

// brief implements BrowseRequest.brief.
func brief(s *eventspb.Stored) *eventspb.Stored {
	m := s.GetMessage()
	s.Message = &eventspb.Message{Id: m.GetId(), Key: m.GetKey(), Group: m.GetGroup(), Priority: m.GetPriority(), TimeUnixMs: m.GetTimeUnixMs()}
	maps.DeleteFunc(m.GetAttributes(), func(name, _ string) bool { return name != events.AttrQualifier && name != events.AttrParent })
	s.Message.Attributes = m.GetAttributes()
	return s
}
