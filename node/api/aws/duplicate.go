package aws

import (
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// dedupWindow is that of SQS and SNS.
const dedupWindow = 5 * time.Minute

// CheckDuplicate returns an error with the given code if Covey has dropped a message as a duplicate, where AWS would
// have forgotten the first one and delivered it.
func CheckDuplicate(receipt *eventspb.Receipt, code Code) error {
	if !receipt.GetDuplicate() {
		return nil
	}
	first, err := ulid.Parse(receipt.GetId())
	age := time.Since(ulid.Time(first.Time()))
	if err != nil || age <= dedupWindow { // only other APIs let a sender choose the ID
		return nil
	}
	return code.New("The message was not sent, because one with the same deduplication ID arrived %v ago, and Covey remembers those for %v. "+
		"Give it a MessageDeduplicationId of its own.", age.Round(time.Second), events.DedupWindow)
}
