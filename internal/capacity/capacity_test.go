package capacity

import (
	"testing"
)

func TestMarginShrinksWithEvidenceAndStaysWithinTheLimit(t *testing.T) {
	t.Parallel()
	const limit, peak = 256 << 20, 40 << 20
	if unseen, large := ExpectedMemory(limit, 0, 0), ExpectedMemory(limit, limit-1, 100); unseen != limit || large != limit {
		t.Errorf("got %d without observations and %d near the limit, want the limit", unseen, large)
	}
	if once, often := ExpectedMemory(limit, peak, 1), ExpectedMemory(limit, peak, 100); often <= peak || once <= often {
		t.Errorf("got %d after one observation of %d, and %d after 100", once, peak, often)
	}
}
