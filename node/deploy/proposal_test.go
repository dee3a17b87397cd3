package deploy

import (
	"strings"
	"testing"
	"time"
)

func TestStartCheckProposesStartTimeoutAndPort(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		seen observed
		want string
	}{
		{"a short start", observed{cpu: 9 * time.Second}, ""},
		{"a long start", observed{cpu: 25 * time.Second}, "startTimeout=1m"},
		{"still working", observed{stillBusy: true}, "startTimeout=2m"},
		{"another port", observed{ports: []uint16{8000, 41000, 8000}}, "env.PORT=8000"},
		{"two ports", observed{ports: []uint16{8000, 6379}}, ""},
		{"a debugger", observed{ports: []uint16{9229}}, ""},
		{"a helper", observed{ports: []uint16{6379}, command: "serve --port $PORT"}, ""},
	} {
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
