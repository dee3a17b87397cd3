package deploy

import (
	"strings"
	"testing"
)

func TestStartCheckProposesMemoryAndPort(t *testing.T) {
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
		{"another port", observed{ports: []uint16{8000, 41000, 8000}}, "env.PORT=8000"},
		{"two ports", observed{ports: []uint16{8000, 6379}}, ""},
		{"a debugger", observed{ports: []uint16{9229}}, ""},
		{"a helper", observed{ports: []uint16{6379}, command: "serve --port $PORT"}, ""},
	} {
		c.seen.limit = limit
		var got []string
		for _, s := range propose(c.seen) {
			got = append(got, s.Name+"="+s.Value)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, want %q", c.name, got, c.want)
		}
	}
}
