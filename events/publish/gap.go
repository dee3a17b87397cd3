package publish

import (
	"fmt"

	"github.com/covey-dev/covey/events/eventspb"
)

// Gap tells a reader that a page begins after the position that it asked for. Otherwise it returns "".
func Gap(req *eventspb.ReadRequest, page *eventspb.ReadResponse) string {
	start := page.GetNext()
	if records := page.GetRecords(); len(records) > 0 {
		start = records[0].GetPosition()
	}
	if req.GetFrom() == 0 || req.GetSinceUnixMs() != 0 || start <= req.GetFrom() {
		return ""
	}
	return fmt.Sprintf("positions %d to %d were skipped, because their records have expired or the cluster was restored; "+
		"read more often, or raise the source's retention", req.GetFrom(), start-1)
}
