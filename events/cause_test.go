package events

import (
	"strings"
	"testing"
)

func TestFailuresOfOneKindShareACause(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ reason, cause, errorType string }{
		{"function: ValueError: order 17 has no address\n  at line 3", "ValueError: order # has no address", "ValueError"},
		{"it has failed for its maxAge of 6h0m0s; last error: function: KeyError: 'vat'", "KeyError: 'vat'", "KeyError"},
		{"it has failed for its maxAge of 1h0m0s; last error: timed out after 3s", "timed out after #", ""},
		{"the server responded with status 503", "the server responded with status 503", ""},
		{"a \x1b[mb  \xff c", "a [mb  c", ""},
		{strings.Repeat("é", 1000), strings.Repeat("é", maxCause/2), ""},
		{"function: RuntimeError: 订单A17不存在，库存为3", "RuntimeError: 订单#不存在，库存为#", "RuntimeError"},
		{"", "", ""},
	} {
		if cause, errorType := CauseOf(tc.reason); cause != tc.cause || errorType != tc.errorType {
			t.Errorf("%.60q has the cause %q and the type %q", tc.reason, cause, errorType)
		}
	}
}
