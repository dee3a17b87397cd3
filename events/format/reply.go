package format

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// ParseFailures reads from a function's reply which messages of a batch failed, for
// triggers that ask for it: {"batchItemFailures": [{"itemIdentifier": "ID"}]}. batch
// has the ids of all messages, or the positions of those of a stream, which has to
// be read again from the first that failed.
//
// As with Lambda, no reply, null, and a reply or a list that names none mean that
// all succeeded. After an error the whole batch counts as failed: the function
// meant something, and a message given up by mistake is lost.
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
