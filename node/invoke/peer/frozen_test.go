package peer

import (
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Released nodes send these bytes, so never edit them. A message may grow at its end.
// Package test/compat records the parts that come from package frame.
func TestFrozenEncoding(t *testing.T) {
	t.Parallel()
	reply := &plugins.Result{
		Load: &capacity.Load{InFlight: 1, Queued: 2, Free: 3, Instances: 4, Starting: 5, Busy: 6, Concurrency: 7},
		Usage: plugins.Usage{
			Billed: 9 * time.Microsecond, Init: 10 * time.Microsecond, CPU: 11 * time.Microsecond,
			MemoryLimit: 12, MemoryPeak: 13, BytesIn: 14, BytesOut: 15,
		},
		LogTail: []byte("L"), Instance: "I",
	}
	reply.AddStep("S", 8*time.Microsecond)
	full := &report{reply: reply, details: frame.Attributes{{Name: "N", Value: "V"}}}
	call := &callHead{Upload: &plugins.Upload{ID: 2, Length: 3}, Event: &plugins.Event{Queue: "Q"}, Instance: "I", Session: 5, Invoke: frame.Invoke{RequestID: "R"}}
	for _, c := range []struct {
		name string
		got  []byte
		want string
	}{
		{"call", call.AppendTo(nil), "\x58\x02\x04\x01Q\x01I\x05\x01R"},
		{"flags of a call", []byte{callWantsLogs, callForced, callProxied, callHasUpload, callHasQueue, callExclusive, callPinned, callBacklog}, "\x01\x02\x04\x08\x10\x20\x40\x80"},
		{"report", full.appendFields(nil), "\x02\x01\x02\x03\x04\x05\x06\x07\x01\x01S\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x01L\x01\x01N\x01V\x01I"},
		{"flags of a report", []byte{replyCold, replyHasLoad, loadFull, costSerial, costTrickle, loadHeldBack}, "\x01\x02\x04\x08\x10\x20"},
	} {
		if !strings.HasPrefix(string(c.got), c.want) {
			t.Errorf("%s: got %x, want it to start with %x", c.name, c.got, c.want)
		}
	}
}
