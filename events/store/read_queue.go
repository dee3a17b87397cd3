package store

import (
	"bytes"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// LastPlace is the place that a queue gave out last.
type LastPlace struct {
	Queue string
	Seq   uint64
}

// Queues returns the last place of every queue. All messages behind it are newer than the
// call.
func (m *Store) Queues() (found []LastPlace, err error) {
	err = m.read(func(v *view) {
		v.each(queues, nil, nil, func(key, _ []byte) bool {
			found = append(found, LastPlace{Queue: string(key), Seq: v.queue(string(key)).GetLast()})
			return true
		})
	})
	return found, err
}

// Waiting returns messages of a queue that are not dead, in order and behind a place,
// whether their time has come or not. Who has them is not known here.
func (m *Store) Waiting(queue string, after uint64, max int) (found []*eventspb.Stored, err error) {
	err = m.read(func(v *view) {
		found = v.messageList(queue, v.queue(queue).GetWaiting(), after, max)
	})
	return found, err
}

// messageList returns what lies on a shelf behind a place.
func (v *view) messageList(queue string, s *storepb.Shelf, after uint64, max int) (found []*eventspb.Stored) {
	if s == nil || max <= 0 {
		return nil
	}
	v.each(messages, number(nil, s.GetId()), slot(s.GetId(), after+1), func(key, value []byte) bool {
		seq, _ := cutNumber(key[8:])
		found = append(found, v.stored(queue, seq, value))
		return len(found) < max
	})
	return found
}

// stored opens a message of a queue.
func (v *view) stored(queue string, seq uint64, value []byte) *eventspb.Stored {
	h, data := v.unpack(messages, value)
	if h.GetStream() != 0 {
		if _, data = v.recordAt(h.GetStream(), h.GetPosition()); data == nil {
			v.damaged(messages, errShort)
		}
	}
	msg := &eventspb.Message{}
	if err := proto.Unmarshal(data, msg); err != nil {
		v.damaged(messages, err)
	}
	// A redriven message has no such time any more.
	msg.ExpiresUnixMs = h.GetExpiresUnixMs()
	return &eventspb.Stored{
		Queue: queue, Seq: seq, Attempt: h.GetAttempt(), Message: msg,
		NotBeforeUnixMs: h.GetNotBeforeUnixMs(), Reason: h.GetReason(), Lost: h.GetLost(),
	}
}

// Message returns a message that is not dead, or nil.
func (m *Store) Message(queue string, seq uint64) (found *eventspb.Stored, err error) {
	err = m.read(func(v *view) {
		shelf := v.queue(queue).GetWaiting().GetId()
		if value := v.buckets[messages].Get(slot(shelf, seq)); value != nil {
			found = v.stored(queue, seq, value)
		}
	})
	return found, err
}

// Find returns a message by its id, dead or not, or nil. Only queues whose names begin with
// the prefix count. If several of them have it, any counts, one where it is not dead first.
func (m *Store) Find(prefix, id string) (found *eventspb.Stored, err error) {
	err = m.read(func(v *view) {
		named := text(nil, id)
		v.each(ids, named, nil, func(key, _ []byte) bool {
			shelf, rest := cutNumber(key[len(named):])
			seq, _ := cutNumber(rest)
			owner := &storepb.Owner{}
			value := v.buckets[messages].Get(slot(shelf, seq))
			// A shelf without an owner was emptied or dropped.
			if value == nil || !v.read(owners, number(nil, shelf), owner) {
				return true
			}
			if !strings.HasPrefix(owner.GetQueue(), prefix) {
				return true
			}
			if found == nil || !owner.GetDead() {
				found = v.stored(owner.GetQueue(), seq, value)
				if owner.GetDead() {
					found.Place = eventspb.Place_PLACE_DEAD
				}
			}
			return owner.GetDead()
		})
	})
	return found, err
}

// Head returns the place of the first message with a key that is not dead: the only one
// with this key that may be handed out.
func (m *Store) Head(queue, key string) (seq uint64, ok bool, err error) {
	err = m.read(func(v *view) {
		prefix := text(number(nil, v.queue(queue).GetWaiting().GetId()), key)
		v.each(order, prefix, nil, func(key, _ []byte) bool {
			seq, _ = cutNumber(key[len(prefix):])
			ok = true
			return false
		})
	})
	return seq, ok, err
}

// DuePoint is a message with a time before which it is not handed out.
type DuePoint struct {
	Ms          int64
	Queue       string
	Seq         uint64
	messageList uint64
}

// Due returns messages whose time has come, in the order of their times and behind a
// point; the zero DuePoint is before all. They stay due until they are settled.
func (m *Store) Due(nowMs int64, after DuePoint, max int) (found []DuePoint, err error) {
	err = m.read(func(v *view) {
		from := dueKey(after.Ms, after.messageList, after.Seq)
		queues := make(map[uint64]string)
		v.each(due, nil, from, func(key, _ []byte) bool {
			p := duePoint(key)
			if p.Ms > nowMs || len(found) >= max {
				return false
			}
			name, ok := queues[p.messageList]
			if !ok {
				owner := &storepb.Owner{}
				v.read(owners, number(nil, p.messageList), owner)
				name = owner.GetQueue()
				queues[p.messageList] = name
			}
			// Without a name the queue was emptied or dropped.
			if p.Queue = name; name != "" && !bytes.Equal(key, from) {
				found = append(found, p)
			}
			return true
		})
	})
	return found, err
}

// duePoint is the inverse of dueKey.
func duePoint(key []byte) DuePoint {
	ms, rest := cutNumber(key)
	shelf, rest := cutNumber(rest)
	seq, _ := cutNumber(rest)
	return DuePoint{Ms: int64(ms), Seq: seq, messageList: shelf}
}

// NextDue returns the first time after nowMs at which a message may be handed out that
// may not be before.
func (m *Store) NextDue(nowMs int64) (ms int64, ok bool, err error) {
	err = m.read(func(v *view) {
		v.each(due, nil, dueKey(nowMs+1, 0, 0), func(key, _ []byte) bool {
			ms, ok = duePoint(key).Ms, true
			return false
		})
	})
	return ms, ok, err
}

// Browse lists messages of a queue, or finds one by its id.
func (m *Store) Browse(req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	if req.GetId() != "" {
		found, err := m.Find(req.GetPrefix(), req.GetId())
		if found == nil || err != nil {
			return &eventspb.BrowseResponse{}, err
		}
		return &eventspb.BrowseResponse{Messages: []*eventspb.Stored{found}}, nil
	}
	res := &eventspb.BrowseResponse{}
	want := min(max(int(req.GetMax()), 1), browseMax)
	err := m.read(func(v *view) {
		shelf := v.queue(req.GetQueue()).GetWaiting()
		if req.GetDead() {
			shelf = v.queue(req.GetQueue()).GetDead()
		}
		res.Messages = v.messageList(req.GetQueue(), shelf, req.GetAfter(), want+1)
	})
	size := 0
	for i, s := range res.GetMessages() {
		if size += proto.Size(s); i == want || i > 0 && size > browseBytes {
			res.Messages, res.More = res.GetMessages()[:i], true
			break
		}
	}
	for _, s := range res.GetMessages() {
		if req.GetDead() {
			s.Place = eventspb.Place_PLACE_DEAD
		}
	}
	return res, err
}

// One answer to a person has so many messages, and so many bytes, at most.
const browseMax, browseBytes = 1000, 1 << 20
