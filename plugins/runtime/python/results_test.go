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
