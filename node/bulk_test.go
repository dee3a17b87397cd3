package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func hasCode(err error, code wire.Code) bool {
	refusal, ok := errors.AsType[*client.Error](err)
	return ok && refusal.Code == code
}

func TestCallsInBulkAreLimitedAndCanBeReleasedOverQuota(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	s := &tenant{Client: c.Client(), t: t, cluster: c}
	defer s.Close()
	ctx := t.Context()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	s.must(s.PutLimits(ctx, "default", wire.Limits{MaxPayloadBytes: 10}, 0))
	small := wire.Submission{ID: "small", Body: []byte("{}")}
	testenv.Eventually(t, "the calls are stored", func() error {
		calls := []wire.Submission{small, {ID: "large", Body: make([]byte, 11)}}
		out, err := s.SubmitInvocations(ctx, "default", "echo", wire.Submissions{Key: "first", Calls: calls})
		if err == nil && (len(out.Refused) != 1 || out.Refused[0].ID != "large") {
			t.Errorf("refused %+v", out.Refused)
		}
		return err
	})
	if in, err := s.WaitInvocation(ctx, "default", "small"); err != nil || in.Status != wire.InvocationSucceeded {
		t.Fatalf("got %+v, %v", in, err)
	}

	s.must(s.PutLimits(ctx, "default", wire.Limits{MaxStorageBytes: 1}, 0))
	one := []wire.Submission{small}
	for _, tc := range []struct {
		name string
		in   wire.Submissions
		want wire.Code
	}{
		{"a full quota", wire.Submissions{Key: "k", Calls: one}, wire.CodeLimit},
		{"no key", wire.Submissions{Calls: one}, wire.CodeBadRequest},
		{"no calls", wire.Submissions{Key: "k"}, wire.CodeBadRequest},
		{"an unknown alias", wire.Submissions{Key: "k", Calls: one, Qualifier: "none"}, wire.CodeNotFound},
		{"an event's ID", wire.Submissions{Key: "k", Calls: []wire.Submission{{ID: "a@trigger"}}}, wire.CodeBadRequest},
		{"a route's attribute", wire.Submissions{Key: "k", Calls: one, Attributes: map[string]string{"covey-route:": "r"}}, wire.CodeBadRequest},
		{"a size without packing", wire.Submissions{Key: "k", Calls: []wire.Submission{{ID: "a", Size: 1}}}, wire.CodeBadRequest},
		{"a large payload", wire.Submissions{Key: "k", Calls: []wire.Submission{{ID: "a", Body: make([]byte, wire.MaxSubmittedBody+1)}}}, wire.CodeTooLarge},
	} {
		if _, err := s.SubmitInvocations(ctx, "default", "echo", tc.in); !hasCode(err, tc.want) {
			t.Errorf("%s: got %v, want %s", tc.name, err, tc.want)
		}
	}
	s.must(s.ReleaseInvocations(ctx, "default", wire.InvocationRelease{IDs: []string{"small"}}))
	found, err := s.LookUpInvocations(ctx, "default", wire.InvocationLookup{IDs: []string{"small"}, Unfinished: true, Function: "echo"})
	s.must(err)
	if len(found.Found) != 0 || found.Backlog.QuotaBytes != 1 || found.Backlog.UsedBytes == 0 {
		t.Errorf("found %+v, with the backlog %+v", found.Found, found.Backlog)
	}
}

func TestPackedCallsKeepTheirBytesAndAWaitBringsTheResponse(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	s := &tenant{Client: c.Client(), t: t, cluster: c}
	defer s.Close()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	in := wire.Submissions{Key: "k", Calls: []wire.Submission{
		{ID: "binary", Body: []byte("\n\x00\xff\n")},
		{ID: "refused", Body: []byte("1"), Attributes: map[string]string{"a b": "c"}},
		{ID: "empty"},
		{ID: "full", Body: []byte(strings.Repeat("x", wire.MaxSubmittedBody))},
	}}
	testenv.Eventually(t, "the calls are stored", func() error {
		out, err := s.SubmitPacked(t.Context(), "default", "echo", in)
		if err == nil && (len(out.Refused) != 1 || out.Refused[0].ID != "refused" || out.Refused[0].Code != wire.CodeBadRequest) {
			t.Errorf("refused %+v", out.Refused)
		}
		return err
	})
	for _, call := range slices.Delete(in.Calls, 1, 2) {
		if got, err := s.WaitResponse(t.Context(), "default", call.ID); err != nil || got.Response == nil || string(got.Response) != string(call.Body) {
			t.Errorf("%s: got %.100v, %v", call.ID, got, err)
		}
	}
	if _, err := s.WaitResponse(t.Context(), "default", "refused"); !hasCode(err, wire.CodeNotFound) {
		t.Errorf("got %v", err)
	}
}

func TestAnnouncedCallsCountAsWaitingWorkThroughAnyNode(t *testing.T) {
	t.Parallel()
	c, cl := startRenting(t)
	deploy(t, c, "far", "echo", wire.FunctionSpec{NodeSelector: map[string]string{"pool": "none"}})
	other := c.Client(c.AddEphemeral())
	defer other.Close()
	testenv.Eventually(t, "a call is stored", func() error {
		_, err := cl.SubmitInvocations(t.Context(), "default", "far", wire.Submissions{Key: "k", Calls: []wire.Submission{{ID: "a"}}})
		return err
	})
	for _, upcoming := range []int{500, 0} {
		testenv.Poll(t, func() error { // an announcement expires, so each try repeats it
			found, err := other.LookUpInvocations(t.Context(), "default", wire.InvocationLookup{Function: "far", Run: "night", Upcoming: upcoming})
			if err != nil || found.Backlog.Waiting != 1 {
				return errors.Join(fmt.Errorf("the backlog is %+v", found.Backlog), err)
			}
			want := fmt.Sprintf("covey_waiting_work_cpu_seconds{function=%q} %d\n", "default/far", 1+upcoming)
			if page, err := readPage(c, c.Nodes[0], "/metrics"); err != nil || !strings.Contains(page, want) {
				return errors.Join(fmt.Errorf("the metrics lack %s", want), err)
			}
			want = fmt.Sprintf("has calls (%d) that wait", 1+upcoming)
			if page, err := readPage(c, c.Nodes[0], "/v1/status"); err != nil || !strings.Contains(page, want) {
				return errors.Join(fmt.Errorf("the status lacks %q", want), err)
			}
			return nil
		})
	}
}

func TestCallsOfADurableFunctionNameTheirExecutionsAlsoInBulk(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	var spec wire.FunctionSpec
	spec.Durable = true
	deploy(t, c, "echo", "echo", spec)
	service, err := caller.New(caller.Config{Addresses: []string{c.Nodes[0].APIAddr().String()}, Token: c.Token})
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	flow, key := caller.NewFunction[int, int](service, "default/echo"), caller.WithDedup("order-7")
	alone, err := flow.Submit(t.Context(), 1, key)
	if err != nil || alone.Execution == "" {
		t.Fatalf("a single call has the receipt %+v: %v", alone, err)
	}
	all, err := flow.SubmitAll(t.Context(), []caller.Submission[int]{{Input: 1, Options: []caller.Option{key}}, {Input: 2}})
	if err != nil || all[0] != alone || all[1].Execution == "" || all[1] == alone {
		t.Errorf("after the receipt %+v, got %+v: %v", alone, all, err)
	}
}
