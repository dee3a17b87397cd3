package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// deployScript deploys a shell script as the function "work", with more settings.
func (s shop) deployScript(script, settings string) {
	s.t.Helper()
	s.must(os.WriteFile(filepath.Join(s.dir, "f", "run"), []byte("#!/bin/sh\n"+script), 0o755))
	s.want(ExitOK, s.deploy("  work: {folder: ./f, runtime: exec, command: run, "+settings+"}")+" --yes", "")
}

func TestWaitingIncludesDelayedAndRetryingCalls(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deployScript("exit 3", "triggers: {calls: {async: true, minBackoff: 1h}}")
	s.want(ExitOK, "invoke work --async --request-id c0", "")
	s.await("invocation list --status retrying", `c0 +work +waiting \(retrying\)`)
	s.want(ExitOK, "trigger pause calls", "")
	ids := []string{"c0"}
	for i, delay := range []string{"0s", "1h", "1h", "0s", "0s", "0s", "1h"} {
		ids = append(ids, fmt.Sprint("c", i+1))
		s.want(ExitOK, fmt.Sprintf("invoke work --async --request-id %s --delay %s", ids[i+1], delay), "")
	}
	s.want(ExitOK, "invocation show c2", `status +waiting \(delayed\)`)
	s.want(ExitOK, "queue backlog", `async/work +8 \(4 delayed or retrying\) +0 `)

	c := s.Client()
	defer c.Close()
	page := func(after, before string) (found *wire.Survey, ids []string) {
		found, err := c.Survey(t.Context(), "shop", wire.SurveyQuery{Selector: wire.Selector{Status: "waiting"}, After: after, Before: before, Limit: 3})
		s.must(err)
		for _, item := range found.Items {
			if ids = append(ids, item.ID); item.Status != wire.InvocationWaiting {
				t.Errorf("listed %+v", item)
			}
		}
		return found, ids
	}
	first, a := page("", "")
	second, b := page(first.Next, "")
	last, rest := page(second.Next, "")
	if got := slices.Concat(a, b, rest); !slices.Equal(got, ids) || last.Next != "" {
		t.Errorf("the pages have %v, and end at %q", got, last.Next)
	}
	if back, got := page("", last.Previous); !slices.Equal(got, b) || back.Previous == "" {
		t.Errorf("the page before the last has %v, and begins at %q", got, back.Previous)
	}
	const want = "map[cancelled:0 failed:0 running:0 succeeded:0 waiting:8] map[delayed:3 ready:4 retrying:1]"
	if got := fmt.Sprint(first.Counts, first.Waiting); got != want {
		t.Errorf("counted %s, want %s", got, want)
	}
}

func TestSelectorsTakeTheNamesThatInvokeTakes(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deployScript("exit 0", "")
	for _, name := range []string{"shop/work --app other", "work", "shop/work:live --app other", "work:1"} {
		id := s.want(ExitOK, "invoke --async --delay 1h "+name, `\w+`)[0]
		s.want(ExitOK, "invocation list --status waiting --function "+name, id)
		s.want(ExitOK, "invocation redrive --function "+name, "calls redriven: 0")
		s.want(ExitUsage, "invocation cancel --function "+name, "calls of app shop with function work")
		s.want(ExitOK, "invocation cancel --yes --function "+name, "calls cancelled: 1")
		s.want(ExitOK, "invocation show "+id, "status +cancelled")
		s.want(ExitOK, "invocation delete --yes --function "+name, "results deleted: 1")
	}
	for _, command := range []string{"list", "cancel --yes", "redrive", "delete --yes"} {
		for _, flag := range []string{"function", "group", "status", "error-type", "cause", "since", "until"} {
			s.want(ExitUsage, fmt.Sprintf("invocation %s --%s=", command, flag), "--"+flag)
		}
		s.want(ExitUsage, "invocation "+command+" --function shop/", "invalid name")
		s.want(ExitNotFound, "invocation "+command+" --group g --function wrok", "wrok")
	}
}

func TestACancelledJobRunsUntilItHasStopped(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deployScript("trap '' TERM; echo began >&2; sleep 60", "job: true, stopTimeout: 5s")
	s.want(ExitOK, "invoke work --async --request-id job", "")
	s.await("logs work", "began")
	s.want(ExitOK, "invocation cancel job", "^$")
	s.want(ExitOK, "invocation list --running", `job +work +running \(cancelling\)`)
	s.await("invocation show job", "status +cancelled")
}

func TestInvokeReportsADuplicate(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deployScript("exit 0", "")
	const submit = "invoke work --async --delay 1h --idempotency-key k"
	id := s.want(ExitOK, submit, `^(\w+)\n$`)[1]
	s.want(ExitOK, submit, "(?s)^"+id+".*an earlier call had this key.*waiting")
}

func TestResultsThatFillAQuotaAreNamedAndCanBeDeleted(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deployScript("head -c 30000 /dev/urandom", "")
	for range 10 {
		s.want(ExitOK, "invoke work --async --wait", "")
	}
	s.want(ExitOK, "app limits shop --max-storage 256KiB", "")
	const remedies = "`covey invocation delete --app shop --status succeeded`.*`resultRetention`"
	s.await("status", "the results of calls take .*"+remedies)
	s.want(ExitOK, "app show shop", `queues +0 ?B\n +results +\d{3}.*KiB`)
	// A node checks a write against a measurement that may be a second old, and so may lack the last results.
	testenv.Poll(t, func() error {
		_, err := s.try(ExitDenied, "invoke work --async --delay 1h", remedies)
		return err
	})

	s.want(ExitUsage, "invocation delete --yes", "select the calls")
	s.want(ExitUsage, "invocation delete --status succeeded", "delete the results of all succeeded calls of app shop; pass --yes")
	s.want(ExitOK, "invocation delete --app shop --status succeeded --yes", "results deleted: 10")
	s.want(ExitOK, "app show shop", `results +0 ?B\n`)
	s.want(ExitOK, "invoke work --async", "")
}

func TestAShortRetentionExpiresResults(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deployScript("echo done", "resultRetention: 3s")
	s.want(ExitOK, "invoke work --async --wait --request-id brief", "done")
	s.await("app show shop", `results +0 ?B\n`)
	s.want(ExitNotFound, "invocation show brief --result", "")
}
