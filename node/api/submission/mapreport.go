package submission

import (
	"encoding/json"
	"fmt"

	"github.com/covey-dev/covey/node/client/wire"
)

// MapReport decodes the two stored parts of a map's report. It returns nil if report is empty. failures may be empty.
func MapReport(report, failures []byte) (*wire.MapReport, error) {
	if len(report) == 0 {
		return nil, nil
	}
	var out wire.MapReport
	err := json.Unmarshal(report, &out)
	if err == nil && len(failures) > 0 {
		err = json.Unmarshal(failures, &out.Failures)
	}
	if err != nil {
		return nil, fmt.Errorf("decode the report of a map: %w", err)
	}
	return &out, nil
}
