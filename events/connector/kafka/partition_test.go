package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

func TestABatchWhoseResultsAreNotStoredUsesUpItsAttempts(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var attempts []uint32
		p := &partition{batch: 1, consumer: &consumer{feed: new(connector.Feed), kafka: new(kgo.Client), calls: semaphore.NewWeighted(allCalls), problems: problems{report: func(string, error) {}, until: map[string]time.Time{}}, sink: connector.Sink{
			Policy: func() connector.Policy { return connector.Policy{Nodes: 1} },
			Process: func(w *events.Work) ([]*eventspb.Settle, error) {
				if attempts = append(attempts, w.Tasks[0].GetLease().GetAttempt()); len(attempts) > 10 {
					t.Fatal("the record comes again and again")
				} else if w.Tasks[0].GetLease().GetAttempt() < 3 {
					return nil, events.ErrUnavailable
				}
				return []*eventspb.Settle{{Verdict: eventspb.Verdict_VERDICT_DEAD}}, nil
			},
		}}}
		if !p.process(t.Context(), []*kgo.Record{{}}) || !slices.Equal(attempts, []uint32{1, 2, 3}) {
			t.Errorf("the attempts were %v", attempts)
		}
	})
}
