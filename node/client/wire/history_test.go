package wire

import "testing"

func TestSeverityOfFailedCalls(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		errors, calls uint64
		want          string
	}{
		{0, 0, ""},
		{1, 1, Warning},
		{4, 7, Warning},
		{4, 8, ""},
		{5, 5, Critical},
		{5, 50, Critical},
		{5, 51, ""},
	} {
		if got := (HistoryRow{Errors: c.errors, Calls: c.calls}).Severity(); got != c.want {
			t.Errorf("%d of %d calls: got %q, want %q", c.errors, c.calls, got, c.want)
		}
	}
}
