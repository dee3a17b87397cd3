package eventstest_test

import (
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventstest"
)

func TestOneProcessConforms(t *testing.T) {
	t.Parallel()
	eventstest.Conformance(t, func(t *testing.T, policy func(string) events.Policy) eventstest.Broker {
		return eventstest.New(t, policy)
	})
}
