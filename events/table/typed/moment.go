package typed

import "github.com/covey-dev/covey/events/eventspb"

// Moment makes the pages of a scan show a table as it was at the first read, or fail with [ErrChanged]. The zero value
// begins a scan.
//
// The store keeps no earlier values, and the scan holds up no write, so it checks what it reads instead. It leaves out the
// items that were created later, and fails at one that was written later. At the end, the number of items shows if one was
// deleted. A write to an item that the scan has passed does no harm.
type Moment struct {
	// Revision is that of the store at the first read. It stays 0, and nothing is checked, if the leader's build does not report it.
	Revision uint64
	// Left is how many items of that moment the scan has yet to read.
	Left uint64

	begun bool
}

// begin takes the moment from the first read. m may be nil, as for the other methods.
func (m *Moment) begin(read *eventspb.RangeResponse) {
	if m != nil && !m.begun && m.Revision == 0 {
		*m = Moment{Revision: read.GetRevision(), Left: read.GetTotal(), begun: true}
	}
}

// Known reports whether the scan is checked.
func (m *Moment) Known() bool { return m != nil && m.Revision != 0 }

// admit reports whether an item belongs to the moment.
func (m *Moment) admit(item *eventspb.Item) (bool, error) {
	switch {
	case !m.Known():
		return true, nil
	case item.GetCreated() > m.Revision:
		return false, nil
	case item.GetRevision() > m.Revision:
		return false, ErrChanged
	}
	m.Left--
	return true, nil
}

// end checks that the scan has found every item.
func (m *Moment) end() error {
	if m.Known() && m.Left != 0 {
		return ErrChanged
	}
	return nil
}
