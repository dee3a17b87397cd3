package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestRecordOfAChangeHoldsTheEvent(t *testing.T) {
	t.Parallel()
	rule := &Rule{Function: "resize", Internal: true, Payload: func(string, []*eventspb.Delivery) (*Payload, error) {
		return &Payload{Body: []byte(`{"Records":[]}`)}, nil
	}}
	change := &eventspb.Delivery{Message: &eventspb.Message{Body: []byte("\x0a\xff")}}
	record, err := recordOf(rule, change, new(outcome), time.Unix(0, 0))
	if err != nil || !strings.Contains(string(record), `"requestPayload":{"Records":[]}`) {
		t.Errorf("got %s, %v", record, err)
	}
}
