package store

import (
	"bytes"
	"cmp"
	"iter"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// QueueTail is the last sequence number that a queue assigned.
type QueueTail struct {
	Queue string
	Seq   uint64
}

// Queues returns the tail of every queue. Messages with higher sequence numbers arrived
// after the call.
func (st *Store) Queues() (found []QueueTail, err error) {
	err = st.read(func(v *view) {
		v.each(queues, nil, nil, func(key, _ []byte) bool {
			found = append(found, QueueTail{Queue: string(key), Seq: v.queue(string(key)).GetLast()})
			return true
		})
	})
	return found, err
}

// Waiting returns a queue's live messages after a sequence number, in order. It
// includes delayed and leased messages.
func (st *Store) Waiting(queue string, after uint64, max int) (found []*eventspb.Stored, err error) {
	err = st.read(func(v *view) {
		for s := range v.messagesAfter(queue, v.queue(queue).GetWaiting(), after) {
			if len(found) >= max {
				return
			}
			found = append(found, s)
		}
	})
	return found, err
}

// messagesAfter yields the messages in a list, which may be nil, after a sequence number.
func (v *view) messagesAfter(queue string, s *storepb.MessageList, after uint64) iter.Seq[*eventspb.Stored] {
	return func(yield func(*eventspb.Stored) bool) {
		if s == nil {
			return
		}
		v.each(messages, number(nil, s.GetId()), seqKey(s.GetId(), after+1), func(key, value []byte) bool {
			seq, _ := cutNumber(key[8:])
			return yield(v.stored(queue, seq, value))
		})
	}
}

// stored decodes a queued message.
func (v *view) stored(queue string, seq uint64, value []byte) *eventspb.Stored {
	h, data := v.unpack(messages, value)
	if h.GetStream() != 0 {
		_, data = v.recordAt(h.GetStream(), h.GetPosition())
		if data == nil {
			v.corrupt(messages, errShort)
		}
	}
	msg := &eventspb.Message{}
	if err := proto.Unmarshal(data, msg); err != nil {
		v.corrupt(messages, err)
	}
	if h.GetMark() != nil {
		h.Mark.Result = nil
	}
	return &eventspb.Stored{
		Mark: h.GetMark(), Uncounted: h.GetUncounted(), Queue: queue, Seq: seq, Attempt: h.GetAttempt(), Message: msg, Position: h.GetPosition(),
		AcceptedMs: h.GetAcceptedMs(), DueMs: h.GetDueMs(), Reason: h.GetReason(), Lost: h.GetLost(), Crashes: h.GetCrashes(), FailedOn: h.GetFailedOn(),
		GroupId: h.GetGroup(), Priority: h.GetPriority(), ReplaceKey: cmp.Or(h.GetReplaceKey(), h.GetUniqueKey()), WaitedMs: h.GetWaitedMs(), Postponements: h.GetPostponements(),
		After: h.GetAfter(),
	}
}

// Message returns a live message, or nil.
func (st *Store) Message(queue string, seq uint64) (found *eventspb.Stored, err error) {
	err = st.read(func(v *view) {
		list := v.queue(queue).GetWaiting().GetId()
		if value := v.get(messages, seqKey(list, seq)); value != nil {
			found = v.stored(queue, seq, value)
		}
	})
	return found, err
}

// Find returns the message with the given ID from any queue whose name starts with
// prefix, or nil. It prefers live messages to dead letters.
func (st *Store) Find(prefix, id string) (found *eventspb.Stored, err error) {
	err = st.read(func(v *view) { found = v.find(prefix, id) })
	return found, err
}

func (v *view) find(prefix, id string) (found *eventspb.Stored) {
	named := text(nil, id)
	v.each(ids, named, nil, func(key, _ []byte) bool {
		list, rest := cutNumber(key[len(named):])
		seq, _ := cutNumber(rest)
		owner := &storepb.Owner{}
		value := v.get(messages, seqKey(list, seq))
		// A list without an owner was purged or dropped.
		if value == nil || !v.read(owners, number(nil, list), owner) {
			return true
		}
		if !strings.HasPrefix(owner.GetQueue(), prefix) {
			return true
		}
		if found == nil || !owner.GetDead() {
			found = v.stored(owner.GetQueue(), seq, value)
			if owner.GetDead() {
				found.State = eventspb.State_STATE_DEAD
			}
		}
		return owner.GetDead()
	})
	return found
}

// Head returns the sequence number of the first live message with the given key. A
// delivery of that key must start with it. The empty key yields the first barrier.
func (st *Store) Head(queue, key string) (seq uint64, ok bool, err error) {
	err = st.read(func(v *view) { seq, ok = v.head(v.queue(queue).GetWaiting(), key) })
	return seq, ok, err
}

func (v *view) head(list *storepb.MessageList, key string) (seq uint64, ok bool) {
	prefix := text(number(nil, list.GetId()), key)
	v.each(order, prefix, nil, func(key, _ []byte) bool {
		seq, _ = cutNumber(key[len(prefix):])
		ok = true
		return false
	})
	return seq, ok
}

// Following returns the sequence numbers of up to limit live messages with the given key
// that come after seq, in order.
func (st *Store) Following(queue, key string, seq uint64, limit int) (found []uint64, err error) {
	err = st.read(func(v *view) {
		list := v.queue(queue).GetWaiting().GetId()
		prefix := text(number(nil, list), key)
		v.each(order, prefix, orderKey(list, key, seq+1), func(key, _ []byte) bool {
			next, _ := cutNumber(key[len(prefix):])
			found = append(found, next)
			return len(found) < limit
		})
	})
	return found, err
}

// DuePoint identifies a delayed message and its delivery time.
type DuePoint struct {
	Ms          int64
	Queue       string
	Seq         uint64
	messageList uint64
}

// Due returns the delayed messages that are due, in time order, starting after the
// given point. The zero DuePoint starts at the beginning. Messages stay due until they
// are settled.
func (st *Store) Due(nowMs int64, after DuePoint, max int) (found []DuePoint, err error) {
	err = st.read(func(v *view) {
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
			// An empty name means that the queue was purged or dropped.
			p.Queue = name
			if name != "" && !bytes.Equal(key, from) {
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
	list, rest := cutNumber(rest)
	seq, _ := cutNumber(rest)
	return DuePoint{Ms: int64(ms), Seq: seq, messageList: list}
}

// NextDue returns the earliest time after nowMs at which a delayed message becomes due.
func (st *Store) NextDue(nowMs int64) (ms int64, ok bool, err error) {
	err = st.read(func(v *view) {
		v.each(due, nil, dueKey(nowMs+1, 0, 0), func(key, _ []byte) bool {
			ms = duePoint(key).Ms
			ok = true
			return false
		})
	})
	return ms, ok, err
}

// dueWithin yields the delayed messages of all queues that become due within so many milliseconds, in time order.
func (v *view) dueWithin(nowMs, ms int64) iter.Seq[DuePoint] {
	return func(yield func(DuePoint) bool) {
		v.each(due, nil, dueKey(nowMs+1, 0, 0), func(key, _ []byte) bool {
			p := duePoint(key)
			return p.Ms-nowMs <= ms && yield(p)
		})
	}
}

// maxFailingKeys is how many keys Failing names for a queue.
const maxFailingKeys = 3

// Failing describes the messages that keep failing, by queue. truncated means that it has stopped at [events.MaxFailingScan].
func (st *Store) Failing(nowMs int64) (found map[string]*eventspb.Failing, truncated bool, err error) {
	found = map[string]*eventspb.Failing{}
	err = st.read(func(v *view) {
		seen := 0
		for p := range v.dueWithin(nowMs, events.MaxBackoff.Milliseconds()) {
			if seen++; seen > events.MaxFailingScan {
				truncated = true
				return
			}
			h, _ := v.message(p.messageList, p.Seq)
			owner := &storepb.Owner{}
			if h.GetAttempt() <= h.GetLost()+events.FailingAfter || !v.read(owners, number(nil, p.messageList), owner) {
				continue
			}
			f := found[owner.GetQueue()]
			if f == nil {
				f = &eventspb.Failing{Id: h.GetId(), Attempts: h.GetAttempt() - h.GetLost() - 1, Reason: h.GetReason()}
				found[owner.GetQueue()] = f
			}
			f.Count++
			if h.GetKey() == "" {
				continue
			}
			v.each(order, text(number(nil, p.messageList), h.GetKey()), orderKey(p.messageList, h.GetKey(), p.Seq+1), func(_, _ []byte) bool {
				if f.Blocking++; f.Blocking <= maxFailingKeys {
					f.Keys = append(f.Keys, h.GetKey())
				}
				return false
			})
		}
	})
	return found, truncated, err
}

// Inspect describes the queues and streams whose names start with prefix. It reports
// leased messages as ready, which the leader corrects.
func (st *Store) Inspect(prefix string, nowMs int64) (*eventspb.InspectResponse, error) {
	res := &eventspb.InspectResponse{}
	err := st.readDue(nowMs, func(v *view, nowDue map[uint64]uint64) {
		v.each(queues, []byte(prefix), nil, func(key, _ []byte) bool {
			q := v.queue(string(key))
			w := q.GetWaiting()
			info := &eventspb.QueueInfo{
				Queue: string(key), Delayed: w.GetTimed() - nowDue[w.GetId()],
				Dead: q.GetDead().GetCount(), Bytes: w.GetBytes() + q.GetDead().GetBytes(), Newest: q.GetLast(),
			}
			info.Ready = w.GetCount() - info.GetDelayed()
			v.each(messages, number(nil, w.GetId()), nil, func(_, value []byte) bool {
				h, _ := v.unpack(messages, value)
				info.OldestUnixMs = h.GetAcceptedUnixMs()
				return false
			})
			res.Queues = append(res.Queues, info)
			return true
		})
		v.each(streams, []byte(prefix), nil, func(key, _ []byte) bool {
			res.Streams = append(res.Streams, v.inspectStream(string(key)))
			return true
		})
	})
	return res, err
}

func (v *view) inspectStream(name string) *eventspb.StreamInfo {
	s := v.stream(name)
	info := &eventspb.StreamInfo{Stream: name, Bytes: s.GetBytes(), Newest: s.GetLast()}
	if s.GetFirst() <= s.GetLast() {
		info.First = s.GetFirst()
		info.Last = s.GetLast()
	}
	v.each(cursors, text(nil, name), nil, func(key, value []byte) bool {
		_, queue := cutText(key)
		info.Cursors = append(info.Cursors, &eventspb.Cursor{Queue: string(queue), Position: v.position(value)})
		return true
	})
	return info
}
