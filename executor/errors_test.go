package executor

import "testing"

func TestStartErrorShowsOutputOnce(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]string{
		"exited":                 "exited; it printed:\none\ntwo",
		"exited; output:\ntwo":   "exited; output:\none\ntwo",
		"exited; output:\nthree": "exited; output:\nthree; it printed:\none\ntwo",
	} {
		if got := (&StartError{Reason: reason, Log: "one\ntwo\n"}).Explain(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
