package python_test

import (
	"errors"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationAResultIsEncodedOrFailsForGood(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, handler := range []string{"results.handler", "results.awaited"} {
		f := load(t, handler, nil, nil)
		want(t, f.must(`"moment"`), `"2025-06-01T12:00:00+00:00"`)
		want(t, f.must(`"order"`), `{"id":"00000000-0000-0000-0000-000000000001","total":"19.90","state":"paid","days":{"2025-06-01":["09:30:00"]}}`)
		for _, name := range []string{"object", "class", "nan", "circle", "tuple key", "yielded"} {
			r, err := f.invoke(t.Context(), "application/json", `"`+name+`"`)
			if failure, ok := errors.AsType[*plugins.FunctionError](err); !ok || failure.Type != frame.ErrorBadResult || !failure.Final {
				t.Errorf("%s of %s: got %v, %v", name, handler, r, err)
			}
		}
	}
}

func TestIntegrationTextIsAStringOnlyInAVersionWithExactValues(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	code := testenv.Tree(t, map[string]string{"main.py": "def handler(event, context): return [repr(event), {1: 2}][event == 1]"})
	for variable, wants := range map[string][]string{"UNRELATED": {"b'Ann'", "None"}, "COVEY_EXACT_VALUES": {"'Ann'", "''"}} {
		f := load(t, "main.handler", nil, func(s *plugins.Setup) {
			s.Code = code
			s.Env = append(s.Env, frame.Attribute{Name: variable, Value: "1"})
		})
		for i, text := range []string{"Ann", ""} {
			if r, err := f.invoke(t.Context(), "text/plain; charset=utf-8", text); err != nil || string(r.body) != wants[i] {
				t.Errorf("with %s, %q gave %v, %v", variable, text, r, err)
			}
		}
		if _, err := f.invoke(t.Context(), "application/json", "1"); (err != nil) != (variable == "COVEY_EXACT_VALUES") {
			t.Errorf("with %s, a result with a number as a key gave %v", variable, err)
		}
	}
}
