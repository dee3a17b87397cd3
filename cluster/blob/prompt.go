package blob

import "time"

// Payloads pass through a cluster much faster than Config.GCAfter lets them go. So a node collects promptly while
// it has much garbage, and it looks for garbage while it has many bytes that are new.
const (
	// muchGarbage is the size of the unreferenced blobs from which promptGrace replaces Config.GCAfter.
	muchGarbage = 64 << 20
	// promptGrace relies on pins and leases, as lowDiskGrace does.
	promptGrace = 3 * time.Second
	// newFor is how long a blob counts as new. The periodic collection finds the older ones.
	newFor = time.Hour
	// A collection lists all references, so it must be able to free bytesPerReference for each. With a million, that is 4 GiB.
	bytesPerReference = 4 << 10
	// The pause between two such collections is at least restPerWork times as long as one takes.
	restPerWork = 20
	// It is also at least 1/quietFraction of the time in which nothing was stored or freed.
	quietFraction = 4
)

// turnover tells when a collection is worth its cost. Store.mu guards it.
type turnover struct {
	// suspect is the size of the blobs that are new or unreferenced.
	suspect int64
	// changed is when a blob was last stored, or found among much garbage.
	changed time.Time
	// These describe the last collection.
	references int
	ended      time.Time
	took       time.Duration
}

// add counts a blob that has just been stored.
func (t *turnover) add(size int64, now time.Time) {
	t.suspect += size
	t.changed = now
}

// due reports whether to collect now. much is the store's muchGarbage.
func (t *turnover) due(now time.Time, much int64) bool {
	worthwhile := t.suspect >= max(much, int64(t.references)*bytesPerReference)
	pause := max(restPerWork*t.took, now.Sub(t.changed)/quietFraction)
	return worthwhile && now.Sub(t.ended) >= pause
}

// collectsEarly reports whether a collection is due before the periodic one.
func (s *Store) collectsEarly() bool {
	s.mu.Lock()
	due := s.turnover.due(time.Now(), s.muchGarbage)
	s.mu.Unlock()
	return due || s.LowOnSpace()
}
