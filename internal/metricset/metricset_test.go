package metricset

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestFailedRegistrationLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	gauge := func(name string) prometheus.Collector { return prometheus.NewGauge(prometheus.GaugeOpts{Name: name}) }
	registry := prometheus.NewRegistry()
	var first, second Set
	if err := first.Register(registry, gauge("taken")); err != nil {
		t.Fatal(err)
	}
	if second.Register(registry, gauge("free"), gauge("taken")) == nil {
		t.Fatal("a name was registered twice")
	}
	first.Unregister()
	if err := second.Register(registry, gauge("free"), gauge("taken")); err != nil {
		t.Error(err)
	}
}
