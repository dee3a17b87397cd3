package store

import (
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// A live message leaves its queue in one of three ways: its lease is settled, a purge cancels it, or an append replaces it.
// The store does not know the leases, so the leader names the leased messages in each purge and replacement. Those get a
// mark instead, which keeps their keys held until the settlement that ends them.

// markedKey lists the marked messages in the bucket replaceable. No replace key is empty.
const markedKey = ""

// liveMessage is a message in a queue's list of live ones.
type liveMessage struct {
	queue string
	list  *storepb.MessageList
	seq   uint64
	*storepb.Header
	body []byte
}

// live returns a live message. Its Header is nil if there is none.
func (w *writeTxn) live(queue string, seq uint64) liveMessage {
	list := w.queue(queue).GetWaiting()
	h, body := w.message(list.GetId(), seq)
	return liveMessage{queue, list, seq, h, body}
}

// end removes a live message for good. It writes the result, unless that is nil, and counts the ending in the message's group.
func (w *writeTxn) end(m liveMessage, ending eventspb.Ending, result *eventspb.Put) {
	if result != nil {
		w.putResult(m, result)
	}
	w.dropMessage(m.list, m.seq, m.Header, ending)
	w.releaseReplaceKey(m)
}

// dropMessage removes a message from any list, with its payload, and counts its ending.
func (w *writeTxn) dropMessage(list *storepb.MessageList, seq uint64, h *storepb.Header, ending eventspb.Ending) {
	w.removeMessage(list, seq, h)
	w.releasePayload(h)
	w.countEnding(h, ending)
}

// releaseReplaceKey tells the leader which message has waited for one that has just left.
func (w *writeTxn) releaseReplaceKey(m liveMessage) {
	for _, key := range replaceKeys(m.Header) {
		if next := w.withReplaceKey(m.list, key); len(next) > 0 {
			unblock(w.out, m.queue, next[:1])
		}
	}
}

// putResult writes the Purge.result of a message.
func (w *writeTxn) putResult(live liveMessage, result *eventspb.Put) {
	m := w.stored(live.queue, live.seq, w.get(messages, seqKey(live.list.GetId(), live.seq))).GetMessage()
	w.state.Revision++
	put := &eventspb.Put{Keyspace: result.GetKeyspace(), Key: m.GetId() + result.GetKey(), Value: result.GetValue(), TtlMs: result.GetTtlMs(), Group: m.GetGroup()}
	w.putItem(put, &eventspb.Removed{
		TimeUnixMs: m.GetTimeUnixMs(), Key: m.GetKey(), Group: m.GetGroup(), Priority: m.GetPriority(), Attempt: live.GetAttempt(), Lost: live.GetLost(),
	})
}

// cancel ends the live messages among seqs as cancelled, and returns them.
func (w *writeTxn) cancel(queue string, seqs []uint64, result *eventspb.Put) (removed []*eventspb.Replaced) {
	var keys []string
	for _, seq := range seqs {
		m := w.live(queue, seq)
		if m.Header == nil {
			continue
		}
		w.end(m, eventspb.Ending_ENDING_CANCELLED, result)
		w.touched = append(w.touched, touch{ids, []byte(m.GetId())})
		keys = append(keys, m.GetKey())
		removed = append(removed, &eventspb.Replaced{Queue: queue, Seq: seq, Id: m.GetId()})
	}
	unblock(w.out, queue, w.heads(w.queue(queue).GetWaiting(), keys))
	return removed
}

// cancelCalls applies a Purge with cancel, and returns how many messages it has removed or marked.
func (w *writeTxn) cancelCalls(p *eventspb.Purge) (n int) {
	leased := slices.Sorted(slices.Values(p.GetExcept()))
	var waiting []uint64
	for _, seq := range p.GetSeqs() {
		m := w.live(p.GetQueue(), seq)
		if m.Header == nil || m.GetMark().GetCancelled() {
			continue
		}
		w.freeDedupKey(m)
		if _, isLeased := slices.BinarySearch(leased, seq); !isLeased {
			waiting = append(waiting, seq)
			continue
		}
		w.mark(m, &eventspb.Mark{Cancelled: true, Result: p.GetResult()})
		n++
	}
	return n + len(w.cancel(p.GetQueue(), waiting, p.GetResult()))
}

// mark gives a message a mark, and tells the leader.
func (w *writeTxn) mark(m liveMessage, mark *eventspb.Mark) {
	m.Mark = mark
	w.rewrite(m)
	w.put(replaceable, orderKey(m.list.GetId(), markedKey, m.seq), emptyValue)
	w.out.Marked = append(w.out.Marked, &eventspb.Replaced{Queue: m.queue, Seq: m.seq, Id: m.GetId()})
}

// rewrite stores a message whose header has changed.
func (w *writeTxn) rewrite(m liveMessage) {
	w.put(messages, seqKey(m.list.GetId(), m.seq), append(w.withHeader(m.Header, len(m.body)), m.body...))
}

// overrules reports whether a mark ends its message as cancelled, whatever a settlement says. mark may be nil.
func overrules(mark *eventspb.Mark, s *eventspb.Settle) bool {
	succeeded := s.GetVerdict() == eventspb.Verdict_VERDICT_DONE && s.GetEnding() == eventspb.Ending_ENDING_SUCCEEDED
	return mark.GetCancelled() || mark != nil && !succeeded
}

// claimsOtherEnding reports whether a settlement ends its message in another way than as cancelled.
func claimsOtherEnding(s *eventspb.Settle) bool {
	done := s.GetVerdict() == eventspb.Verdict_VERDICT_DONE
	return s.GetVerdict() == eventspb.Verdict_VERDICT_DEAD || done && s.GetEnding() != eventspb.Ending_ENDING_CANCELLED
}

// endMarked ends a message whose mark overrules its settlement. The result counts the delivery if that has made a call.
func (w *writeTxn) endMarked(m liveMessage, s *eventspb.Settle) {
	if s.GetLost() {
		m.Lost++
	}
	if s.GetLost() || s.GetVerdict() == eventspb.Verdict_VERDICT_RETRY || claimsOtherEnding(s) {
		m.Attempt++
	}
	w.end(m, eventspb.Ending_ENDING_CANCELLED, m.GetMark().GetResult())
}

// Marked returns the sequence numbers of a queue's marked messages.
func (st *Store) Marked(queue string) ([]uint64, error) { return st.WithReplaceKey(queue, markedKey) }
