package invoke

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

func TestEventThatFailsAfterItsFirstOutputIsRecordedAsFailed(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	var failures []wire.Record
	w.path.cfg.Notable = func(r wire.Record, failed bool) {
		if failed {
			failures = append(failures, r)
		}
	}
	w.local = func(*plugins.Call) (*plugins.Result, error) {
		output := io.MultiReader(strings.NewReader("part"), iotest.ErrReader(&plugins.FunctionError{Type: "ExitCode"}))
		return &plugins.Result{Stream: io.NopCloser(output)}, nil
	}
	resp, _, err := w.path.Deliver(t.Context(), event(), "")
	if err != nil {
		t.Fatal(err)
	}
	_, _ = resp.ReadAll(100)
	resp.Release()
	if len(failures) != 1 || failures[0].Outcome != "function_error" || failures[0].BytesOut != 4 {
		t.Errorf("recorded %+v", failures)
	}
}

func TestEventWhoseOutputIsAbandonedIsRecordedAsFailed(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int64]bool{2: true, 6: false} {
		w := newFixture(t, nil)
		w.load = capacity.Load{Instances: 1, Free: 1}
		var got bool
		w.path.cfg.Notable = func(_ wire.Record, failed bool) { got = failed }
		w.local = func(*plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{Stream: io.NopCloser(strings.NewReader("output"))}, nil
		}
		resp, _, err := w.path.Deliver(t.Context(), event(), "")
		if err != nil {
			t.Fatal(err)
		}
		_, _ = resp.ReadAll(limit)
		resp.Release()
		if got != want {
			t.Errorf("with a limit of %d bytes, failed is %t", limit, got)
		}
	}
}

func TestEventWhoseOutputIsDroppedIsRecordedAsFailed(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.load = capacity.Load{Instances: 1, Free: 1}
	var failures []wire.Record
	w.path.cfg.Notable = func(r wire.Record, failed bool) {
		if failed {
			failures = append(failures, r)
		}
	}
	call := event()
	resp, _, err := w.path.Deliver(t.Context(), call, "")
	if err != nil {
		t.Fatal(err)
	}
	resp.Release()
	w.path.RecordFailure("another", call.RequestID, "a call with the same ID")
	for range 2 { // once for each message of a batch
		w.path.RecordFailure(call.App, call.RequestID, "no room")
	}
	if rec, _ := w.path.cfg.Records.Find(call.RequestID); rec.Outcome != "error" || rec.Error != "no room" {
		t.Errorf("the record is %+v", rec)
	}
	if len(failures) != 1 || failures[0].Error != "no room" {
		t.Errorf("the failed calls are %+v", failures)
	}
}
