package dispatch

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestProcessAnswersOnlyOnceItsWritesAreDurable(t *testing.T) {
	const done, dead = eventspb.Verdict_VERDICT_DONE, eventspb.Verdict_VERDICT_DEAD
	for name, c := range map[string]struct {
		attempt         uint32 // the second is past the limit
		attribute       int    // its size
		destination     bool
		refusals        int // commits that meet a full quota
		verdict         eventspb.Verdict
		reason, failure string
	}{
		"success":             {attempt: 1, verdict: done},
		"dead letter":         {attempt: 2, verdict: dead, reason: "tried 1 times"},
		"full for a while":    {attempt: 2, refusals: 5, verdict: dead, reason: "tried 1 times"},
		"full until the end":  {attempt: 2, refusals: 1 << 30, failure: "store a dead letter"},
		"huge attributes":     {attempt: 2, attribute: 1 << 20, verdict: dead, reason: "too large to keep"},
		"refused destination": {attempt: 1, destination: true, verdict: dead, reason: "record was refused"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Attempts, b.rule.ResultRetention = 1, 0
				if c.destination {
					b.rule.OnSuccess = &Destination{Kind: ToQueue, Name: "next"}
				}
				var reason string
				b.fakeBroker.mu.Lock()
				b.fail = func(txn *eventspb.Txn) error {
					if c.refusals--; c.refusals >= 0 {
						return events.ErrQuota
					} else if reason = txn.GetAppends()[0].GetDeadReason(); reason == "" || proto.Size(txn) > 448<<10 {
						return events.ErrInvalid
					}
					txn.Appends = nil // the fake would deliver a dead letter
					return nil
				}
				b.fakeBroker.mu.Unlock()
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				verdicts, err := b.d.Process(ctx, &events.Work{Queue: asyncF, Tasks: []*events.Task{{Delivery: &eventspb.Delivery{
					Lease:   &eventspb.Lease{Queue: asyncF, Attempt: c.attempt},
					Message: &eventspb.Message{Id: "m", Attributes: map[string]string{"a": strings.Repeat("x", c.attribute)}},
				}}}})
				if c.failure != "" {
					if !errors.Is(err, events.ErrQuota) || !strings.Contains(err.Error(), c.failure) || verdicts != nil {
						t.Fatalf("got %v, %v", verdicts, err)
					}
				} else if err != nil || verdicts[0].GetVerdict() != c.verdict || !strings.Contains(reason, c.reason) {
					t.Fatalf("got %v, %v, and the dead letter %q", verdicts, err, reason)
				}
			})
		})
	}
}
