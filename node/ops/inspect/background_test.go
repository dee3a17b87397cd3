package inspect

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/ops/telemetry/history"
)

func TestDepthsKeepThePeakOfEachMinuteForADay(t *testing.T) {
	t.Parallel()
	start := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	var s depthSamples
	for i, ready := range []uint64{3, 9, 4, 0, 2} { // three samples a minute
		s.add([]*eventspb.QueueInfo{{Queue: "q", Ready: ready, OldestUnixMs: start.UnixMilli()}}, start.Add(time.Duration(i)*20*time.Second))
	}
	got := s.of("q")
	if len(got) != 2 || got[0].Unfinished != 9 || got[0].Oldest != wire.Duration(40*time.Second) || got[1].Unfinished != 2 {
		t.Errorf("got %+v", got)
	}
	if s.add(nil, start.Add(history.Retention+time.Hour)); len(s.byQueue) != 0 {
		t.Errorf("after a day, %+v is left", s.byQueue)
	}
}
