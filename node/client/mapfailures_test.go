package client

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestFrequentFailuresDoNotHideARareCause(t *testing.T) {
	t.Parallel()
	raised := func(message string) error {
		return &Error{Problem: wire.Problem{Error: &wire.FunctionError{Type: "S3Error", Message: message}}}
	}
	var l failureList
	for i := range 1000 {
		l.add(fmt.Sprint("line ", i), nil, raised(fmt.Sprintf("order %d has HTTP 503\nat line 3", i)))
	}
	before := l.snapshot()
	l.add("last", &wire.Invocation{ID: "call"}, raised("order 7 has HTTP 429"))
	got := l.snapshot().Causes
	if len(got) != 2 || len(before.Causes) != 1 {
		t.Fatalf("got %+v after %+v", got, before)
	}
	if c := got[0]; c.Cause != "S3Error: order # has HTTP 503" || c.Count != 1000 || len(c.Inputs) != maxInputsOfCause {
		t.Errorf("the frequent cause is %+v", c)
	}
	if want := (wire.FailedInput{Name: "last", Call: "call", Error: "S3Error: order 7 has HTTP 429"}); got[1].Inputs[0] != want {
		t.Errorf("the rare cause is %+v", got[1])
	}
}

func TestFailuresFitInAReport(t *testing.T) {
	t.Parallel()
	for _, length := range []int{0, 20, 5000} {
		var l failureList
		escaped := strings.Repeat("<", length) // JSON takes six bytes for each
		for i := range 100 * 100 {
			l.add(escaped, &wire.Invocation{ID: strings.Repeat("x", 64)}, fmt.Errorf("%c%s", 'Ā'+i/100, escaped))
		}
		encoded, err := json.Marshal(l.snapshot())
		if err != nil || len(encoded) > wire.MaxMapFailures || len(l.causes) != maxMapCauses {
			t.Errorf("texts of %d characters take %d bytes for %d causes: %v", length, len(encoded), len(l.causes), err)
		}
	}
}
