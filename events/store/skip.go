package store

import (
	"github.com/covey-dev/covey/events/store/storepb"
)

// A fencing token has 63 bits. Until the first skip it is a Raft term, followed by termBits that count the
// term's grants. A restore resets the term, so afterwards the date of the skip leads, followed by dateBits.
// Each later entry then makes room for 2^entryBits grants, far more than can be in flight.
const termBits, dateBits, entryBits = 40, 11, 17

// Skip is the latest jump of a store's counters. It is zero unless the store was restored or recovered.
// See cluster/DESIGN.md.
type Skip struct {
	// To is below all later positions, sequence numbers and revisions.
	To uint64
	// Entries counts the log entries since.
	Entries uint64
}

// Skip returns the latest jump.
func (st *Store) Skip() (s Skip, err error) {
	err = st.read(func(v *view) {
		if state := v.state(); state.GetSkippedTo() != 0 {
			s = Skip{To: state.GetSkippedTo(), Entries: state.GetApplied() - state.GetSkippedAt()}
		}
	})
	return s, err
}

// FirstFence returns a number above the fencing tokens of earlier terms. Unless s is zero, it must
// have been read after a transaction of this term.
func (s Skip) FirstFence(term uint64) uint64 {
	if s.To == 0 {
		return term << termBits
	}
	return s.To<<dateBits + s.Entries<<entryBits
}

// Reached returns how far the fencing tokens have come since the jump, in the unit of To.
func (s Skip) Reached() uint64 { return s.FirstFence(0) >> dateBits }

// skip makes all counters jump. Each queue and stream does so with its next message.
func (w *writeTxn) skip(to uint64) {
	if to > w.state.GetSkippedTo() {
		w.state.SkippedTo = to
		w.state.SkippedAt = w.state.GetApplied()
		w.state.Revision = max(w.state.GetRevision(), to)
	}
}

// next returns the sequence number or position that follows last.
func (w *writeTxn) next(last uint64) uint64 { return max(last, w.state.GetSkippedTo()) + 1 }

// extend gives a stream its next position.
func (w *writeTxn) extend(s *storepb.Stream) {
	position := w.next(s.GetLast())
	if s.GetFirst() > s.GetLast() {
		s.First = position
	} else {
		s.Skipped += position - s.GetLast() - 1
	}
	s.Last = position
}

// firstFrom returns the first position from the given one on that was not skipped.
func (v *view) firstFrom(s *storepb.Stream, position uint64) uint64 {
	if s.GetSkipped() > 0 {
		v.each(records, number(nil, s.GetId()), seqKey(s.GetId(), position), func(key, _ []byte) bool {
			position, _ = cutNumber(key[8:])
			return false
		})
	}
	return position
}
