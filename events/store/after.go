package store

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// A message that follows a group is held back as a delayed one whose time never comes, so it costs the leader nothing.
// The transaction that leaves the group without an unfinished message records a release, with the group's counts. That
// transaction and the next ones then make the held messages due, a bounded number in each.

func holdKey(h *storepb.Hold) []byte { return seqKey(h.GetGroup(), h.GetTicket()) }

func heldForOwnGroup(h *storepb.Header) bool { return h.GetHold().GetGroup() == h.GetGroup() }

// hold holds back a message that is about to become live, if it follows a group and has not been released before.
func (w *writeTxn) hold(queue string, h *storepb.Header) {
	if h.GetAfter() == nil || h.GetAfter().GetCounts() != nil {
		return
	}
	h.Hold = &storepb.Hold{Group: w.openGroup(queue, h.GetAfter().GetGroup()), Ticket: w.newID(), DueMs: h.GetDueMs()}
	h.DueMs = w.after(maxDurationMs)
	w.maybeFinished = append(w.maybeFinished, h.GetHold().GetGroup())
}

// holdAgain applies a Settle.follows_again.
func (w *writeTxn) holdAgain(m liveMessage) {
	body, earlier := bytes.Clone(m.body), m.GetAfter().GetCounts()
	w.removeMessage(m.list, m.seq, m.Header)
	m.After = &eventspb.After{Group: m.GetAfter().GetGroup()}
	w.hold(m.queue, m.Header)
	m.Hold.Earlier = earlier
	w.addMessage(m.list, m.seq, m.Header, append(w.withHeader(m.Header, len(body)), body...))
}

// noteFinished records a release for each group in maybeFinished that has held messages, and no unfinished one.
// It runs after all operations of a transaction, because one of them may remove a message that the next puts back.
func (w *writeTxn) noteFinished() {
	slices.Sort(w.maybeFinished)
	for _, group := range slices.Compact(w.maybeFinished) {
		if len(w.heldFor(group, w.state.GetLastId(), 1)) == 0 {
			continue
		}
		w.flushGroups()
		if g := w.groupInfo(group); unfinished(g) == 0 {
			counts := &eventspb.GroupInfo{Succeeded: g.GetSucceeded(), Failed: g.GetFailed(), Cancelled: g.GetCancelled()}
			w.state.Releases = append(w.state.Releases, &storepb.Release{Group: group, Until: w.state.GetLastId(), Counts: counts})
		}
	}
	w.maybeFinished = w.maybeFinished[:0]
}

// heldMessage is an entry of the bucket holds.
type heldMessage struct{ ticket, list, seq uint64 }

// heldFor returns up to limit of the messages that wait for a group, and whose tickets are not above until.
func (w *writeTxn) heldFor(group, until uint64, limit int) (found []heldMessage) {
	w.each(holds, number(nil, group), nil, func(key, value []byte) bool {
		ticket, _ := cutNumber(key[8:])
		if ticket > until {
			return false
		}
		list, rest := cutNumber(value)
		seq, _ := cutNumber(rest)
		found = append(found, heldMessage{ticket, list, seq})
		return len(found) < limit
	})
	return found
}

// releaseHeld takes one step of the recorded releases.
func (w *writeTxn) releaseHeld() {
	for left := w.bounds.sweep; left > 0 && len(w.state.GetReleases()) > 0; {
		r := w.state.GetReleases()[0]
		found := w.heldFor(r.GetGroup(), r.GetUntil(), left)
		if len(found) < left {
			w.state.Releases = w.state.GetReleases()[1:]
		}
		left -= max(len(found), 1)
		for _, m := range found {
			w.remove(holds, seqKey(r.GetGroup(), m.ticket))
			owner := &storepb.Owner{}
			if w.read(owners, number(nil, m.list), owner) { // otherwise the list was discarded, and its sweep ends the message
				w.release(w.live(owner.GetQueue(), m.seq), r.GetCounts())
			}
		}
	}
}

// release makes a held message due, unless its own delay has not ended. The time for which it was held does not add to its age.
func (w *writeTxn) release(m liveMessage, counts *eventspb.GroupInfo) {
	if heldForOwnGroup(m.Header) {
		shareOf(w.group(m.GetGroup()), m.list.GetId()).Held--
	}
	now, due := w.state.GetClockMs(), max(m.GetHold().GetDueMs(), m.GetAcceptedMs())
	m.AcceptedMs += max(now-due, 0)
	m.After.Counts = counts
	m.After.Confirmed = proto.Equal(counts, m.GetHold().GetEarlier())
	m.Hold = nil
	w.removeDue(m.list, m.seq, m.GetDueMs())
	m.DueMs = max(due, now)
	w.addDue(m.list, m.seq, m.GetDueMs())
	w.rewrite(m)
	unblock(w.out, m.queue, []uint64{m.seq})
}
