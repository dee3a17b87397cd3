package store

import (
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// A legacy build is one from before Admit. Its leader logged invalid transactions, and each replica
// refused them.
const (
	// admitted marks the transactions of later leaders. It travels in Txn.features, which legacy
	// builds neither log nor apply. A new field would halt them.
	admitted = "ok"
	// legacyKeyPart is history, not a limit: never change it.
	legacyKeyPart = 4 << 10
)

// legacyCheck repeats the refusal of a transaction that no leader has judged.
func legacyCheck(txn *eventspb.Txn, envelopes []*storepb.Envelope) error {
	if slices.Contains(txn.GetFeatures(), admitted) {
		return nil
	}
	return rules{keyPart: legacyKeyPart}.validate(txn, envelopes)
}
