package client

import (
	"net/http"
	"slices"
	"testing"
	"time"
)

func TestTransfersTakeTheLeastBusyOfTheGoodPaths(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, c := range []struct {
		name   string
		change func(idle *path)
		want   int
	}{
		{"equal", func(*path) {}, 1},
		{"at another site", func(p *path) { p.roundTrip = 30 * time.Millisecond }, 0},
		{"slow", func(p *path) { p.rate, p.measured = 1e6, now }, 0},
		{"slow long ago", func(p *path) { p.rate, p.measured = 1e6, now.Add(-shunFor) }, 1},
		{"has failed", func(p *path) { p.markFailed() }, 0},
		{"on this machine", func(p *path) { p.local.Store(true) }, -1},
	} {
		paths := []*path{{endpoint: &endpoint{http: new(http.Client)}, transfers: 2, rate: 1e7, measured: now}, {endpoint: &endpoint{http: new(http.Client)}}}
		c.change(paths[1])
		if got := slices.Index(paths, bestPath(paths, now)); got != c.want {
			t.Errorf("%s: path %d, want %d", c.name, got, c.want)
		}
	}
}
