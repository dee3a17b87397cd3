package kafka

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/errdefs"
)

func TestAPublishIsStoredRefusedOrUnknown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		errs    []error
		earlier kgo.BrokerE2E // an earlier attempt
		want    string
	}{
		"stored":                     {errs: []error{nil, nil}, want: "stored"},
		"stored after a lost answer": {errs: []error{nil}, earlier: kgo.BrokerE2E{ReadErr: io.EOF}, want: "stored"},
		"denied":                     {errs: []error{kerr.TopicAuthorizationFailed, kerr.TopicAuthorizationFailed}, want: "refused"},
		"too large":                  {errs: []error{kerr.MessageTooLarge}, want: "refused"},
		"one is too large":           {errs: []error{nil, kerr.MessageTooLarge}, want: "unknown"},
		"denied after a lost answer": {errs: []error{kerr.TopicAuthorizationFailed}, earlier: kgo.BrokerE2E{ReadErr: io.EOF}, want: "unknown"},
		"no topic after a timeout":   {errs: []error{kerr.UnknownTopicOrPartition}, earlier: kgo.BrokerE2E{ReadWait: produceTimeout}, want: "unknown"},
		"too few replicas":           {errs: []error{kerr.NotEnoughReplicasAfterAppend}, want: "unknown"},
		"no answer":                  {errs: []error{context.DeadlineExceeded}, want: "unknown"},
	} {
		var results kgo.ProduceResults
		for _, err := range c.errs {
			results = append(results, kgo.ProduceResult{Err: err})
		}
		p := new(producer)
		p.OnBrokerE2E(kgo.BrokerMetadata{}, kmsg.Produce.Int16(), c.earlier)
		err := (&client{server: new(connector.Server)}).outcome(new(connector.Feed), results, p.doubts.Load() > 0)
		got := "unknown"
		if err == nil {
			got = "stored"
		} else if errors.Is(err, errdefs.ErrConflict) || errors.Is(err, events.ErrInvalid) {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%s: it is %s (%v), want %s", name, got, err, c.want)
		}
	}
}
