package store

import (
	"iter"
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// Line names the messages of a queue that have the same group and priority. The zero Line is the plain one,
// whose messages have neither. All other messages are marked.
//
// The lines bucket indexes the marked messages. It indexes a plain one only if its list has a marked one at the
// time, so a queue that never uses groups pays nothing. Each plain message is thus either indexed, or before
// all marked ones.
type Line struct {
	Group    uint64
	Priority eventspb.Priority
}

func lineOf(h *storepb.Header) Line { return Line{h.GetGroup(), h.GetPriority()} }

// LineOf returns the line in which a message waits.
func LineOf(s *eventspb.Stored) Line { return Line{s.GetGroupId(), s.GetPriority()} }

func (l Line) marked() bool { return l != Line{} }

func linePrefix(list uint64, l Line) []byte {
	return append(number(make([]byte, 0, 25), list, l.Group), byte(l.Priority))
}

// addToLine indexes a message by its line, and counts it in its group.
func (w *writeTxn) addToLine(s *storepb.MessageList, seq uint64, h *storepb.Header) {
	line := lineOf(h)
	if line.marked() {
		s.Marked++
	}
	if s.GetMarked() > 0 {
		w.put(lines, number(linePrefix(s.GetId(), line), seq), emptyValue)
	}
	w.addToGroup(h, s.GetId())
}

// removeFromLine undoes addToLine.
func (w *writeTxn) removeFromLine(s *storepb.MessageList, seq uint64, h *storepb.Header) {
	line := lineOf(h)
	if line.marked() {
		s.Marked--
	}
	w.remove(lines, number(linePrefix(s.GetId(), line), seq))
	w.removeFromGroup(h, s.GetId())
}

// arrival identifies an element of Outcome.arrivals.
type arrival struct {
	queue string
	line  Line
}

// addLive adds a message at the end of a queue, and tells the leader.
func (w *writeTxn) addLive(queue string, q *storepb.Queue, h *storepb.Header, value []byte) {
	q.Last = w.next(q.GetLast())
	w.addMessage(q.GetWaiting(), q.GetLast(), h, value)
	if a := (arrival{queue, lineOf(h)}); !w.arrived[a] {
		w.arrived[a] = true
		w.out.Arrivals = append(w.out.Arrivals, &eventspb.Arrival{Queue: queue, GroupId: h.GetGroup(), Priority: h.GetPriority(), Seq: q.GetLast()})
	}
}

// indexed yields the sequence numbers that the index has for a line, after the given one.
func (v *view) indexed(list uint64, line Line, after uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		prefix := linePrefix(list, line)
		v.each(lines, prefix, number(linePrefix(list, line), after+1), func(key, _ []byte) bool {
			seq, _ := cutNumber(key[len(prefix):])
			return yield(seq)
		})
	}
}

// messagesInLine yields the messages of a line after a sequence number, with their stored values.
func (v *view) messagesInLine(list *storepb.MessageList, line Line, after uint64) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		useIndex := line.marked()
		if !useIndex {
			v.each(messages, number(nil, list.GetId()), seqKey(list.GetId(), after+1), func(key, value []byte) bool {
				if list.GetMarked() > 0 {
					h, _ := v.unpack(messages, value)
					useIndex = lineOf(h).marked()
				}
				after, _ = cutNumber(key[8:])
				return !useIndex && yield(after, value)
			})
		}
		if !useIndex {
			return
		}
		for seq := range v.indexed(list.GetId(), line, after) {
			if !yield(seq, v.get(messages, seqKey(list.GetId(), seq))) {
				return
			}
		}
	}
}

// LinePage is a part of a line.
type LinePage struct {
	// Messages includes the delayed and the leased ones.
	Messages []*eventspb.Stored
	// More means that the line has further messages.
	More bool
	// Barrier is the queue's first barrier, or 0. Messages has none after it.
	Barrier uint64
}

// ReadLine returns up to max live messages of a line after a sequence number, in order.
func (st *Store) ReadLine(queue string, line Line, after uint64, max int) (page LinePage, err error) {
	err = st.read(func(v *view) {
		list := v.queue(queue).GetWaiting()
		page.Barrier, _ = v.head(list, "")
		for seq, value := range v.messagesInLine(list, line, after) {
			page.More = len(page.Messages) == max || page.Barrier != 0 && seq > page.Barrier
			if page.More {
				return
			}
			page.Messages = append(page.Messages, v.stored(queue, seq, value))
		}
	})
	return page, err
}

// Lines returns up to max of the marked lines that have live messages, beginning after the given one.
func (st *Store) Lines(queue string, after Line, max int) (found []Line, err error) {
	err = st.read(func(v *view) {
		list := v.queue(queue).GetWaiting().GetId()
		for more := true; more && len(found) < max; {
			more = false
			v.each(lines, number(nil, list), linePrefix(list, Line{after.Group, after.Priority + 1}), func(key, _ []byte) bool {
				group, rest := cutNumber(key[8:])
				after = Line{group, eventspb.Priority(rest[0])}
				found = append(found, after)
				more = true
				return false
			})
		}
	})
	return found, err
}

// FindLine returns the line of a live message, and whether there is one.
func (st *Store) FindLine(queue string, seq uint64) (line Line, ok bool, err error) {
	err = st.read(func(v *view) {
		h, _ := v.message(v.queue(queue).GetWaiting().GetId(), seq)
		line = lineOf(h)
		ok = h != nil
	})
	return line, ok, err
}

// groupAfter yields up to max messages that a group has in a list after a sequence number, in order.
func (v *view) groupAfter(queue string, list *storepb.MessageList, group, after uint64, max int) iter.Seq[*eventspb.Stored] {
	return func(yield func(*eventspb.Stored) bool) {
		for _, seq := range v.groupSeqs(list.GetId(), group, after, max) {
			if !yield(v.stored(queue, seq, v.get(messages, seqKey(list.GetId(), seq)))) {
				return
			}
		}
	}
}

// groupSeqs returns the sequence numbers for groupAfter.
func (v *view) groupSeqs(list, group, after uint64, max int) (seqs []uint64) {
	if group == 0 {
		return nil
	}
	for _, priority := range events.Priorities {
		end := len(seqs) + max
		for seq := range v.indexed(list, Line{group, priority}, after) {
			if len(seqs) == end {
				break
			}
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	return seqs[:min(len(seqs), max)]
}
