package dispatch

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

// LastLinesRetention is how long the last log lines of a call that has failed for good are kept.
const LastLinesRetention = 24 * time.Hour

// LastLinesKeyspace returns the keyspace that keeps those lines for an app, as the Invoker has encoded them.
// They commit with the dead letter. They are apart from results and destination records, which have other readers.
func LastLinesKeyspace(app string) string { return events.Name(events.KindLog, app, "") }

// LastLinesKey returns the key of a call's lines. It begins with the function's name and a slash.
func LastLinesKey(function, requestID string) string {
	return fmt.Sprintf("%s/%.16x", function, sha256.Sum256([]byte(requestID))) // an event's ID may be too long for a key
}

// keepLines returns the write that stores a result's log lines, or nil if it has none. resp may be nil.
func keepLines(call *plugins.Call, resp *plugins.Result) *eventspb.Put {
	if resp == nil || len(resp.LogTail) == 0 {
		return nil
	}
	return &eventspb.Put{
		Keyspace: LastLinesKeyspace(call.App), Key: LastLinesKey(call.Function, call.RequestID),
		Value: resp.LogTail, TtlMs: LastLinesRetention.Milliseconds(),
	}
}
