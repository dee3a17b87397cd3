package plugintest

import (
	"context"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/google/go-cmp/cmp"
)

// platformCases returns the cases for queues, asynchronous calls, tables and buckets.
func platformCases() []testCase {
	return []testCase{
		{"send to a queue", ReachesPlatform, testSend},
		{"submit a call", ReachesPlatform, testSubmit},
		{"count in a table", ReachesPlatform, testCount},
		{"empty a bucket", ReachesPlatform, testCollect},
	}
}

const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func testSend(t *testing.T, target Target) {
	p := &Platform{}
	f := target.Start(t, Options{Host: p.Host})
	call := &plugins.Call{Body: []byte(`{"op":"send","type":"orders","data":"one egg"}`)}
	call.RequestID = requestID(t, 0)
	call.Attempt = 1
	call.Trace = trace
	reply, err := f.Invoke(t.Context(), call)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	if got := strings.ReplaceAll(string(reply.Body), " ", ""); strings.TrimSpace(got) != `{"data":"1"}` {
		t.Errorf("the handler got %s, want the event's id", reply.Body)
	}
	want := []Sent{{Target: "queue/orders", ContentType: "text/plain; charset=utf-8", Body: []byte("one egg"), Attributes: map[string]string{
		"type": "placed", "colour": "brown", frame.OptionKey: "nest", frame.OptionDelay: "1500", frame.OptionTrace: trace,
	}}}
	if diff := cmp.Diff(want, p.Sent()); diff != "" {
		t.Errorf("the node saw (-want +got):\n%s", diff)
	}
}

func testSubmit(t *testing.T, target Target) {
	p := &Platform{}
	f := target.Start(t, Options{Host: p.Host})
	if got := mustInvoke(t, f, 0, program.Input{Op: program.OpSubmit, Type: "report:live", Data: "today"}); got.Data != "1" {
		t.Errorf("the handler got %q, want the call's id", got.Data)
	}
	want := []Sent{{
		Target: "report:live", ContentType: "text/plain; charset=utf-8", Body: []byte("today"),
		Attributes: map[string]string{frame.OptionDedup: "once"},
	}}
	if diff := cmp.Diff(want, p.Sent()); diff != "" {
		t.Errorf("the node saw (-want +got):\n%s", diff)
	}
}

// testCount injects conflicting writes between the function's read and write.
func testCount(t *testing.T, target Target) {
	p := &Platform{}
	conflicts := 2
	f := target.Start(t, Options{Host: func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		if call.Op == frame.OpPut && conflicts > 0 {
			conflicts--
			p.Put("table/totals/eggs", []byte("10"))
		}
		return p.Host(ctx, call)
	}})
	if got := mustInvoke(t, f, 0, program.Input{Op: program.OpCount, Type: "totals", Data: "eggs", N: 3}); got.N != 13 {
		t.Errorf("the handler counted %d, want 13", got.N)
	}
	if got := mustInvoke(t, f, 1, program.Input{Op: program.OpCount, Type: "totals", Data: "new", N: 1}); got.N != 1 {
		t.Errorf("the handler counted %d, want 1", got.N)
	}
	if got := string(p.Get("table/totals/eggs")) + " " + string(p.Get("table/totals/new")); got != "13 1" {
		t.Errorf("the table holds %s", got)
	}
}

func testCollect(t *testing.T, target Target) {
	p := &Platform{PageSize: 2}
	for _, key := range []string{"a/1", "a/2", "a/3", "a/ünï", "b/5"} {
		p.Put("bucket/inbox/"+key, []byte("<"+key+">"))
	}
	p.Put("bucket/other/a/6", []byte("of another bucket"))
	f := target.Start(t, Options{Host: p.Host})
	if got := mustInvoke(t, f, 0, program.Input{Op: program.OpCollect, Type: "inbox", Data: "a/"}); got.Data != "<a/1><a/2><a/3><a/ünï>" {
		t.Errorf("the handler found %q", got.Data)
	}
	if p.Get("bucket/inbox/a/1") != nil || p.Get("bucket/inbox/a/ünï") != nil || p.Get("bucket/inbox/b/5") == nil {
		t.Error("the handler deleted the wrong objects")
	}
}
