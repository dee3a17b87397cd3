package deploy

import (
	"cmp"
	"strings"
	"testing"
	"time"
)

func TestStartCheckProposesMemoryStartTimeoutAndPort(t *testing.T) {
	t.Parallel()
	const limit = 256 << 20
	for _, c := range []struct {
		name string
		seen observed
		want string
	}{
		{"room to spare", observed{peak: 150 << 20}, ""},
		{"tight", observed{peak: 237 << 20}, "memory=512MiB"},
		{"out of memory", observed{outOfMemory: true}, "memory=1GiB"},
		{"a small model", observed{large: true, peak: 150 << 20}, "memory=1GiB"},
		{"a large model", observed{large: true, outOfMemory: true}, "memory=2GiB"},
		{"a model that has room", observed{large: true, limit: 2 << 30, peak: 900 << 20}, ""},
		{"a larger model", observed{large: true, limit: 2 << 30, outOfMemory: true}, "memory=8GiB"},
		{"a small node", observed{large: true, outOfMemory: true, most: 1500<<20 + 1}, "memory=1500MiB"},
		{"a full node", observed{outOfMemory: true, most: limit}, ""},
		{"a short start", observed{cpu: 9 * time.Second}, ""},
		{"a long start", observed{cpu: 25 * time.Second}, "startTimeout=1m"},
		{"thrashing", observed{stillBusy: true, peak: 250 << 20}, "memory=512MiB startTimeout=2m"},
		{"another port", observed{ports: []uint16{8000, 41000, 8000}}, "env.PORT=8000"},
		{"two ports", observed{ports: []uint16{8000, 6379}}, ""},
		{"a debugger", observed{ports: []uint16{9229}}, ""},
		{"a helper", observed{ports: []uint16{6379}, command: "serve --port $PORT"}, ""},
	} {
		c.seen.limit = cmp.Or(c.seen.limit, limit)
		c.seen.most = cmp.Or(c.seen.most, 64<<30)
		c.seen.startTimeout = 10 * time.Second
		var got []string
		for _, s := range propose(c.seen) {
			got = append(got, s.Name+"="+s.Value)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %q", c.name, got, c.want)
		}
	}
}
