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

func TestIntegrationTextAndBytesKeepTheirTypesOnlyWithExactValues(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	code := testenv.Tree(t, map[string]string{"main.py": "def handler(event, context): return [repr(event), {1: 2}][event == 1]"})
	for variable, wants := range map[string][]string{
		"UNRELATED":          {"b'Ann'", "None", "[2]", "None", "b'[2]'"},
		"COVEY_EXACT_VALUES": {"'Ann'", "''", "b'[2]'", "b''", "b'[2]'"},
	} {
		f := load(t, "main.handler", nil, func(s *plugins.Setup) {
			s.Code = code
			s.Env = append(s.Env, frame.Attribute{Name: variable, Value: "1"})
		})
		const text, bytes, sdkBytes = "text/plain; charset=utf-8", "application/octet-stream", "application/octet-stream; type=bytes"
		for i, payload := range [][2]string{{text, "Ann"}, {text, ""}, {sdkBytes, "[2]"}, {sdkBytes, ""}, {bytes, "[2]"}} {
			if r, err := f.invoke(t.Context(), payload[0], payload[1]); err != nil || string(r.body) != wants[i] {
				t.Errorf("with %s, %q gave %v, %v", variable, payload, r, err)
			}
		}
		if _, err := f.invoke(t.Context(), "application/json", "1"); (err != nil) != (variable == "COVEY_EXACT_VALUES") {
			t.Errorf("with %s, a result with a number as a key gave %v", variable, err)
		}
	}
}
