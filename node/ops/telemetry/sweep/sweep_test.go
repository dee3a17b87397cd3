package sweep

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
)

func TestOnlyTheSeriesOfMissingOwnersAreSwept(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Node("a")
	c.Deploy("shop", "f", nil)
	for _, tc := range []struct {
		label, value string
		kept         bool
	}{
		{"app", "shop", true},
		{"app", "gone", false},
		{"function_name", "shop/f", true},
		{"function_name", "shop/gone", false},
		{"function_name", "unknown", true},
		{"queue", events.Name(events.KindAsync, "shop", "f"), true},
		{"queue", events.Name(events.KindQueue, "shop", "f"), false},
		{"queue", events.Name(events.KindTrigger, "shop", "gone"), false},
		{"code", "gone", true},
	} {
		s := &Registry{Registry: prometheus.NewRegistry()}
		calls := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "calls"}, []string{tc.label})
		if err := s.Register(calls); err != nil {
			t.Fatal(err)
		}
		calls.WithLabelValues(tc.value).Inc()
		s.sweep(c.View(), c.View())
		if kept := calls.DeleteLabelValues(tc.value); kept != tc.kept {
			t.Errorf("%s=%s: kept is %t", tc.label, tc.value, kept)
		}
	}
}
