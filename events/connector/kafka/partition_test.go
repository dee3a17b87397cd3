package kafka

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestARecordThatIsTooLargeForADeadLetterLosesItsHeaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var attempts []uint32
		p := &partition{batch: 1, consumer: &consumer{feed: new(connector.Feed), kafka: new(kgo.Client), calls: semaphore.NewWeighted(allCalls), sink: connector.Sink{
			Policy: func() events.Policy { return events.Policy{Attempts: 2} }, Nodes: func() int { return 1 },
			Process: func(w *events.Work) ([]*eventspb.Settle, error) {
				if attempts = append(attempts, w.Tasks[0].GetLease().GetAttempt()); len(attempts) > 10 {
					t.Fatal("the record comes again and again")
				} else if len(w.Tasks[0].GetMessage().GetAttributes()) > 0 {
					return nil, events.ErrInvalid
				}
				return []*eventspb.Settle{{Verdict: eventspb.Verdict_VERDICT_DEAD}}, nil
			},
		}}}
		record := &kgo.Record{Headers: []kgo.RecordHeader{{Key: "large", Value: make([]byte, 1<<20)}}}
		if !p.process(t.Context(), []*kgo.Record{record}) || !slices.Equal(attempts, []uint32{1, 2, 3}) {
			t.Errorf("the attempts were %v", attempts)
		}
	})
}
