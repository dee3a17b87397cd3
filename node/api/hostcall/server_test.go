package hostcall

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// fixture is a Server on a real broker. It also fakes the functions.
type fixture struct {
	*Server
	t           *testing.T
	store       *statetest.Cluster
	plane       eventstest.Broker
	calls       []*dispatch.Submission
	checkpoints []*durable.Checkpoint

	permissions *clusterpb.Permissions
}

// depth is reported for every local call.
const depth = 3

func open(t *testing.T) *fixture {
	t.Helper()
	store := statetest.New(t)
	for _, source := range []*clusterpb.Source{
		{App: "shop", Kind: "queue", Name: "orders"},
		{App: "shop", Kind: "topic", Name: "news"},
		{App: "shop", Kind: "table", Name: "totals"},
		{App: "shop", Kind: "table", Name: "carts", Key: []string{"buyer"}},
		{App: "shop", Kind: "bucket", Name: "pictures"},
		{App: "bank", Kind: "table", Name: "accounts"},
	} {
		store.Source(source)
	}
	plane := eventstest.New(t, nil)
	n := &fixture{t: t, store: store, plane: plane}
	calls, err := async.New(async.Config{
		Store: plane, Inspector: plane, Blobs: noBlobs{}, View: store.View, Fresh: consistent{store}.Consistent, Clock: clock.System{},
		Rules: func(string) *dispatch.Rule { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	store.Node("solo")
	store.Deploy("shop", "report", nil)
	n.Server, err = New(Config{
		Invoker: n, Calls: recorder{calls, n}, Executions: n, Publisher: publish.New(n.plane, noBlobs{}, store, clock.System{}),
		Tables: table.New(n.plane), Typed: typed.New(plane, consistent{store}, time.Now),
		Buckets: bucket.New(n.plane, buckettest.NewBlobs(), clock.System{}), View: store.View, Guard: &auth.Guard{View: store.View}, MaxBody: 6 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

type consistent struct{ *statetest.Cluster }

func (c consistent) Consistent(context.Context) (*state.View, error) { return c.View(), nil }

type noBlobs struct{}

func (noBlobs) Put(context.Context, io.Reader) (string, int64, error) {
	return "", 0, errors.New("the test has no large contents")
}

func (noBlobs) Open(context.Context, string) (io.ReadCloser, error) { return nil, errors.New("none") }

func (n *fixture) Invoke(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
	if status, err := strconv.ParseUint(req.Qualifier, 10, 16); err == nil && req.Function == "status" {
		return &plugins.Result{Result: frame.Result{Status: uint16(status)}, Body: []byte("body")}, nil
	}
	if req.Function == "other" {
		return &plugins.Result{FunctionError: &plugins.FunctionError{Type: "NoWings", Message: "cannot fly"}}, nil
	}
	return nil, fmt.Errorf("%w %s/%s", plugins.ErrNotFound, req.App, req.Function)
}

// recorder notes the calls that are submitted.
type recorder struct {
	*async.Calls
	n *fixture
}

func (r recorder) Accept(ctx context.Context, key string, calls ...*dispatch.Submission) error {
	r.n.calls = append(r.n.calls, calls...)
	return r.Calls.Accept(ctx, key, calls...)
}

// ask makes a host call as a function of app shop. Options are pairs.
func (n *fixture) ask(op, target, body string, options ...string) (*plugins.HostReply, error) {
	call := &plugins.HostCall{Body: []byte(body)}
	call.Op, call.Target, call.RequestID = op, target, "r"
	for i := 0; i < len(options); i += 2 {
		call.Attributes = append(call.Attributes, frame.Attribute{Name: options[i], Value: options[i+1]})
	}
	call.Depth = depth
	version := &state.Version{Key: state.VersionKey{App: "shop", Function: "f", Number: 1}, Config: &clusterpb.VersionConfig{Permissions: n.permissions}}
	return n.Serve(n.t.Context(), executor.Guest{Spec: &executor.Spec{Key: executor.Key{App: "shop", Function: "f", Version: 1}, Source: version}}, call)
}

func (n *fixture) must(op, target, body string, options ...string) *plugins.HostReply {
	n.t.Helper()
	reply, err := n.ask(op, target, body, options...)
	if err != nil {
		n.t.Fatalf("%s %s: %v", op, target, err)
	}
	return reply
}

// wantFailure checks the failure type that the function sees.
func (n *fixture) wantFailure(kind string, err error) {
	n.t.Helper()
	if f, ok := errors.AsType[*frame.Failure](err); !ok || f.Type != kind || f.Kind != frame.KindPlatform {
		n.t.Errorf("got %v, want a failure of type %s", err, kind)
	}
}

func TestEventsSayWhatCausedThem(t *testing.T) {
	t.Parallel()
	n := open(t)
	reply := n.must(frame.OpSend, "queue/orders", "one egg", frame.OptionKey, "k", frame.OptionTrace, "00-t", "colour", "brown", events.AttrDepth, "0", events.AttrCaller, "root")
	works, err := n.plane.Lease(t.Context(), &eventspb.LeaseRequest{Queue: eventstest.Stored(n.store.View(), "queue/shop/orders"), Max: 1, WaitMs: 20_000})
	if err != nil || len(works) != 1 {
		t.Fatalf("got %d batches, %v", len(works), err)
	}
	m := works[0].Tasks[0].GetMessage()
	if string(m.GetBody()) != "one egg" || m.GetKey() != "k" || m.GetId() != reply.Attributes.Get(frame.OptionID) {
		t.Errorf("got %v", m)
	}
	want := map[string]string{"colour": "brown", events.AttrDepth: "4", events.AttrTrace: "00-t", events.AttrCaller: "shop/f:1", "sender-depth": "0", "sender-caller": "root"}
	if diff := cmp.Diff(want, m.GetAttributes()); diff != "" {
		t.Errorf("attributes (-want +got):\n%s", diff)
	}
	n.must(frame.OpPut, "table/totals/egg", "1")
	changes, err := n.plane.Read(t.Context(), &eventspb.ReadRequest{Stream: eventstest.Stored(n.store.View(), "table/shop/totals"), Max: 1})
	if err != nil || len(changes.GetRecords()) != 1 || changes.GetRecords()[0].GetMessage().GetAttributes()[events.AttrDepth] != "4" {
		t.Errorf("the change of a table: %v, %v", changes, err)
	}
}

func TestSubmittedCallsAreDeeper(t *testing.T) {
	t.Parallel()
	n := open(t)
	reply := n.must(frame.OpSubmit, "report:live", "today", frame.OptionDedup, "d", "colour", "brown")
	if len(n.calls) != 1 || reply.Attributes.Get(frame.OptionID) != n.calls[0].RequestID {
		t.Fatalf("got %v for %v", reply.Attributes, n.calls)
	}
	c := n.calls[0]
	if c.App != "shop" || c.Function != "report" || c.Qualifier != "live" || c.Depth != depth+1 || c.Dedup != "d" || c.Attributes.Get("colour") != "brown" {
		t.Errorf("got %+v", c)
	}
}

func TestItemsOfTablesAndBuckets(t *testing.T) {
	t.Parallel()
	n := open(t)
	for _, store := range []string{"table/totals/", "bucket/pictures/"} {
		_, err := n.ask(frame.OpGet, store+"a/1", "")
		n.wantFailure(frame.ErrorNotFound, err)
		revision := n.must(frame.OpPut, store+"a/1", "one", frame.OptionRevision, "0").Attributes.Get(frame.OptionRevision)
		_, err = n.ask(frame.OpPut, store+"a/1", "two", frame.OptionRevision, "0")
		n.wantFailure(frame.ErrorConflict, err)
		got := n.must(frame.OpGet, store+"a/1", "")
		if string(got.Body) != "one" || got.Attributes.Get(frame.OptionRevision) != revision || got.Attributes.Get(frame.OptionSize) != "3" {
			t.Errorf("%s: got %s with %v", store, got.Body, got.Attributes)
		}
		n.must(frame.OpPut, store+"a/2", "two")
		n.must(frame.OpPut, store+"b", "three")
		var keys []string
		for after := ""; ; {
			var page frame.ItemPage
			reply := n.must(frame.OpList, store+"a/", "", frame.OptionMax, "1", frame.OptionAfter, after)
			if err := json.Unmarshal(reply.Body, &page); err != nil {
				t.Fatal(err)
			}
			for _, i := range page.Items {
				keys = append(keys, i.Key)
			}
			if after = page.Next; after == "" {
				break
			}
		}
		if strings.Join(keys, " ") != "a/1 a/2" {
			t.Errorf("%s: listed %q", store, keys)
		}
		_, err = n.ask(frame.OpDelete, store+"a/1", "", frame.OptionRevision, "999999")
		n.wantFailure(frame.ErrorConflict, err)
		n.must(frame.OpDelete, store+"a/1", "", frame.OptionRevision, revision)
		_, err = n.ask(frame.OpGet, store+"a/1", "")
		n.wantFailure(frame.ErrorNotFound, err)
	}
}

func TestObjectsAreReadInParts(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.must(frame.OpPut, "bucket/pictures/p", "0123456789", "note", "x")
	for _, tc := range []struct{ offset, length, want string }{{"2", "3", "234"}, {"8", "100", "89"}, {"10", "1", ""}, {"50", "1", ""}} {
		got := n.must(frame.OpGet, "bucket/pictures/p", "", frame.OptionOffset, tc.offset, frame.OptionLength, tc.length)
		if string(got.Body) != tc.want || got.Attributes.Get("note") != "x" || got.Attributes.Get(frame.OptionSize) != "10" {
			t.Errorf("from %s on: got %q with %v", tc.offset, got.Body, got.Attributes)
		}
	}
}

func TestFunctionsReachNothingElse(t *testing.T) {
	t.Parallel()
	n := open(t)
	for _, tc := range []struct{ op, target, kind string }{
		{frame.OpInvoke, "bank/transfer", frame.ErrorInvalid},
		{frame.OpInvoke, "nobody", frame.ErrorNotFound},
		{frame.OpSubmit, "bank/transfer", frame.ErrorInvalid},
		{frame.OpSend, "queue/bank/orders", frame.ErrorInvalid},
		{frame.OpSend, "queue/none", frame.ErrorNotFound},
		{frame.OpSend, "table/totals", frame.ErrorInvalid},
		{frame.OpSend, "", frame.ErrorInvalid},
		{frame.OpGet, "table/accounts/1", frame.ErrorNotFound},
		{frame.OpGet, "async/f/1", frame.ErrorInvalid},
		{frame.OpPut, "table/totals/", frame.ErrorInvalid},
		{frame.OpPut, "bucket/pictures/", frame.ErrorInvalid},
		{"sing", "a song", frame.ErrorUnknownOperation},
	} {
		_, err := n.ask(tc.op, tc.target, "")
		if f, ok := errors.AsType[*frame.Failure](err); !ok || f.Type != tc.kind {
			t.Errorf("%s %q: got %v, want %s", tc.op, tc.target, err, tc.kind)
		}
	}
	_, err := n.ask(frame.OpList, "table/totals/", "", frame.OptionMax, "many")
	n.wantFailure(frame.ErrorInvalid, err)
}

// The test reads the operations from the protocol's source, so a new one cannot be missed.
func TestEveryOperationObeysPermissions(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../../../plugins/frame/operation.go")
	if err != nil {
		t.Fatal(err)
	}
	n := open(t)
	n.must(frame.OpPut, "bucket/pictures/in/1", "picture")
	id := n.must(frame.OpSubmit, "report", "").Attributes.Get(frame.OptionID)
	n.permissions = &clusterpb.Permissions{Rules: []string{"bucket/pictures/in/: get"}}
	declared := regexp.MustCompile(`\tOp[A-Z]\w+ += "([\w-]+)"`).FindAllSubmatch(source, -1)
	for _, m := range declared {
		op := string(m[1])
		if _, ruled := operations[op]; !ruled && op != frame.OpProgress { // which changes only the caller's own status
			_, err := n.ask(op, id, "{}")
			n.wantFailure(frame.ErrorDenied, err)
		}
		for _, kind := range operations[op].kinds {
			for _, target := range map[string][]string{
				"function": {"other", "other:live", "other@bank"},
				"bucket":   {"bucket/pictures/in/1", "bucket/pictures/out", "bucket/pictures/", "bucket/more/in/1", "bucket/pictures@bank/in/1"},
				"table":    {"table/totals/in/1", "table/pictures/in/1", "table/accounts@bank/1"},
				"queue":    {"queue/orders"}, "topic": {"topic/news"}, "bus": {"bus/default"}, "stream": {"stream/pictures"},
			}[kind] {
				if _, err := n.ask(op, target, ""); op != frame.OpGet || target != "bucket/pictures/in/1" {
					n.wantFailure(frame.ErrorDenied, err)
				} else if err != nil {
					t.Error(err)
				}
			}
		}
	}
}

func TestItemsGetTheDefaultTTLOfTheirTable(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.store.Source(&clusterpb.Source{App: "shop", Kind: "table", Name: "sessions", TtlMs: 3_600_000})
	n.must(frame.OpPut, "table/sessions/default", "v")
	n.must(frame.OpPut, "table/sessions/forever", "v", frame.OptionTTL, "0")
	for key, expires := range map[string]bool{"default": true, "forever": false} {
		item, err := n.cfg.Tables.Get(t.Context(), table.Of(n.store.View().Source(state.SourceKey{Kind: state.TableSource, App: "shop", Name: "sessions"})), key)
		if err != nil || (item.GetExpiresUnixMs() != 0) != expires {
			t.Errorf("%s: got %v, %v", key, item, err)
		}
	}
}

func TestAFunctionCannotChooseTheMethodOfItsCall(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.must(frame.OpSubmit, "report:live", "", "http-method", "DELETE", "covey-trigger", "admin")
	if got := n.calls[0].Attributes; len(got) != 2 || got.Get("sender-http-method") != "DELETE" || got.Get("sender-covey-trigger") != "admin" {
		t.Errorf("got %v", got)
	}
}

func TestPrefixOfAPermissionAppliesToAPartitionKey(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.must(frame.OpPut, "table/carts/bob", `{"secret":1}`)
	n.permissions = &clusterpb.Permissions{Rules: []string{"table/carts/ann: get, put"}}
	n.must(frame.OpPut, `table/carts/{"buyer":"anna"}`, "{}")
	n.must(frame.OpGet, "table/carts/anna", "")
	for _, key := range []string{"bob", `{"buyer":"bob"}`, `{"buyer":"ann","buyer":"bob"}`, `{"other":"ann"}`} {
		_, err := n.ask(frame.OpGet, "table/carts/"+key, "")
		n.wantFailure(frame.ErrorDenied, err)
	}
	_, err := n.ask(frame.OpPut, "table/carts/ann", `{"buyer":"bob"}`)
	n.wantFailure(frame.ErrorInvalid, err)
}

func TestNestedCallFailsWithItsCalleesStatus(t *testing.T) {
	t.Parallel()
	n := open(t)
	for status, fails := range map[string]bool{"0": false, "201": false, "302": true, "404": true, "500": true} {
		_, err := n.ask(frame.OpInvoke, "status:"+status, "")
		if named := strings.Contains(fmt.Sprint(err), "HTTP"+status+": body"); named != fails || (err != nil) != fails {
			t.Errorf("status %s: got %v", status, err)
		}
	}
}

func TestAttributeThatLooksLikeAnOptionIsKept(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.must(frame.OpPut, "bucket/pictures/egg", "x", "covey-size", "large", "covey-colour", "brown")
	got := n.must(frame.OpGet, "bucket/pictures/egg", "").Attributes
	if got.Get("sender-covey-size") != "large" || got.Get("sender-covey-colour") != "brown" || got.Get(frame.OptionSize) != "1" {
		t.Errorf("the object has the attributes %v", got)
	}
}

func TestFunctionFollowsOnlyTheCallsThatItMayMake(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.permissions = &clusterpb.Permissions{Rules: []string{"function/report: invoke"}}
	id := n.must(frame.OpSubmit, "report", "", frame.OptionGroup, "acme").Attributes.Get(frame.OptionID)
	if status := string(n.must(frame.OpStatus, id, "").Body); !strings.Contains(status, `"group":"acme"`) {
		t.Errorf("the status is %s", status)
	}
	_, err := n.ask(frame.OpStatus, id, "", frame.OptionApp, "bank")
	n.wantFailure(frame.ErrorNotFound, err)
	_, err = n.ask(frame.OpCancelCalls, "", `{"group":"acme"}`)
	n.wantFailure(frame.ErrorDenied, err)
	_, err = n.ask(frame.OpCancelCalls, "", `{"function":"report"}`, frame.OptionApp, "bank")
	n.wantFailure(frame.ErrorDenied, err)
	_, err = n.ask(frame.OpCancelCalls, "", `{"function":"report","customer":"acme"}`)
	n.wantFailure(frame.ErrorInvalid, err)
	if reply := string(n.must(frame.OpCancelCalls, "", `{"function":"report","group":"acme"}`).Body); reply != `{"affected":1}` {
		t.Errorf("got %s", reply)
	}
}
