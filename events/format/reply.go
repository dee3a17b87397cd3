package format

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// ParseFailures returns the failed messages listed in a partial batch response:
// {"batchItemFailures": [{"itemIdentifier": "ID"}]}. batch holds the IDs of all
// messages or, for a stream, their positions.
//
// As in Lambda, an empty response, null, or a missing or empty list means that all
// messages succeeded. On error, the caller must fail the whole batch, because a message
// acknowledged by mistake is lost.
func ParseFailures(reply []byte, batch []string) (failed []string, err error) {
	reply = bytes.TrimSpace(reply)
	if len(reply) == 0 {
		return nil, nil
	}
	var r struct {
		Failures []struct {
			ID string `json:"itemIdentifier"`
		} `json:"batchItemFailures"`
	}
	if err := json.Unmarshal(reply, &r); err != nil {
		return nil, fmt.Errorf("read batchItemFailures from the reply: %w", err)
	}
	for i, f := range r.Failures {
		switch {
		case f.ID == "":
			return nil, fmt.Errorf("batchItemFailures[%d] in the reply has no itemIdentifier", i)
		case !slices.Contains(batch, f.ID):
			return nil, fmt.Errorf("batchItemFailures[%d] in the reply names %q, which is not in the batch", i, f.ID)
		case !slices.Contains(failed, f.ID):
			failed = append(failed, f.ID)
		}
	}
	return failed, nil
}
