package store

// A page of items or messages has at most pageEntries of them. Their encoded size, with keys and
// metadata, is at most pageBytes, so that a page always fits in a message between nodes.
const pageEntries, pageBytes = 1000, 1 << 20

// page counts what a paged read has found so far.
type page struct{ limit, entries, bytes int }

func newPage(wanted int32) *page { return &page{limit: min(max(int(wanted), 1), pageEntries)} }

// add counts an entry of that encoded size, and reports whether it fits. The first one always does.
func (p *page) add(size int) bool {
	p.entries++
	p.bytes += size
	return p.entries == 1 || p.entries <= p.limit && p.bytes <= pageBytes
}
