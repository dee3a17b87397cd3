package deploy

import (
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestTheClosestTriggerTakesOver(t *testing.T) {
	t.Parallel()
	const large, small = `{"detail":{"size":["large"]}}`, `{"detail":{"size":["small"]}}`
	on := func(stream, function, pattern string) wire.TriggerSpec {
		return wire.TriggerSpec{Stream: stream, Function: function, Pattern: []byte(pattern)}
	}
	for _, c := range []struct {
		name string
		next triggerSpecs
		heir string // of the trigger a, from sales to f, for large events
	}{
		{"source and function", triggerSpecs{"b": on("sales", "f", small)}, "b"},
		{"source and name", triggerSpecs{"a": on("sales", "g", small)}, "a"},
		{"function and name", triggerSpecs{"a": on("clicks", "f", small)}, "a"},
		{"only the source", triggerSpecs{"b": on("sales", "g", large)}, ""},
		{"only the function", triggerSpecs{"b": on("clicks", "f", large)}, ""},
		{"the source before the function", triggerSpecs{"a": on("clicks", "f", large), "b": on("sales", "f", small)}, "b"},
		{"the function before the name", triggerSpecs{"a": on("sales", "g", large), "b": on("sales", "f", large)}, "b"},
		{"the name before the filter", triggerSpecs{"0": on("sales", "f", large), "a": on("sales", "f", small)}, "a"},
		{"the most in common", triggerSpecs{"a": on("sales", "g", large), "b": on("sales", "f", small)}, "a"},
		{"the filter between equals", triggerSpecs{"b": on("sales", "f", small), "c": on("sales", "f", large)}, "c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.deploy(appFile(1, 1, triggerSpecs{"a": on("sales", "f", large)}))
			s.deploy(appFile(1, 1, c.next))
			if heir := s.View().BacklogTrigger("shop", "a").GetName(); heir != c.heir {
				t.Errorf("the backlog went to %q, want %q", heir, c.heir)
			}
		})
	}
}
