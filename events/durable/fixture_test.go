package durable

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// fixture has two engines on a real broker, in fake time. One leases the work, and the other serves
// the test, which plays the functions.
type fixture struct {
	*testing.T
	*Engine
	cluster  control
	broker   *flakyBroker
	calls    chan *invocation
	blobs    sync.Map
	spans    sync.Map // of Span, by name
	endings  sync.Map // of dispatch.Ending, by execution
	renewals atomic.Int32
	retry    atomic.Pointer[dispatch.Retry] // of each callee's async trigger
	worker   *Engine
	// onPut, if set, is called while a blob is being stored.
	onPut func()
}

type control struct{ *statetest.Cluster }

func (c control) Submit(ctx context.Context, command *clusterpb.Command) error {
	res, err := c.Propose(ctx, command)
	return errors.Join(err, state.Refused(res))
}

// flakyBroker can lose the response to each commit that succeeds, and can have a full quota.
type flakyBroker struct {
	*broker.Broker
	mute, full, noRoom, overdrawn atomic.Bool
	commits, gets, ranges         atomic.Int32
}

func (b *flakyBroker) Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error) {
	b.gets.Add(1)
	return b.Broker.Get(ctx, keyspace, key)
}

func (b *flakyBroker) Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	b.ranges.Add(1)
	return b.Broker.Range(ctx, req)
}

func (b *flakyBroker) room(context.Context, string, uint64) (func(), error) {
	if b.overdrawn.Load() {
		return nil, events.ErrOverdrawn
	} else if b.noRoom.Load() {
		return nil, events.ErrQuota
	}
	return func() {}, nil
}

func (b *flakyBroker) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if b.full.Load() && len(txn.Puts) > 0 && !events.Exempt(ctx) {
		return nil, events.ErrQuota
	}
	b.commits.Add(1)
	out, err := b.Broker.Commit(ctx, txn)
	if err == nil && b.mute.Load() {
		return nil, errdefs.ErrOutcomeUnknown
	}
	return out, err
}

func simulate(t *testing.T, test func(*fixture)) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		f := &fixture{T: t, cluster: control{statetest.New(t)}, calls: make(chan *invocation)}
		f.cluster.Node("solo") // as eventstest calls its node
		f.deploy("order")
		f.deploy("child")
		f.cluster.Deploy("shop", "plain", nil)
		single := eventstest.New(t, trigger.NewBindings(f.cluster.View).Policy)
		f.broker = &flakyBroker{Broker: single}
		f.Engine = f.newEngine()
		ctx, stop := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		defer tasks.Wait()
		defer stop()
		f.worker = f.newEngine()
		tasks.Go(func() {
			for ctx.Err() == nil {
				works, _ := single.Lease(ctx, &eventspb.LeaseRequest{Max: 10, WaitMs: 20_000})
				for _, w := range works {
					tasks.Go(func() {
						f.worker.Work(ctx, w.Tasks[0], func(_ context.Context, try func(plugins.Place) error) error { return try(nil) })
					})
				}
			}
		})
		test(f)
	})
}

func (f *fixture) newEngine() *Engine {
	e, err := New(Config{
		Broker: f.broker, Blobs: f, Control: f.cluster, Invoker: f, MaxBody: 6 << 20, Registerer: prometheus.NewRegistry(), Logger: zerolog.Nop(),
		Room:  f.broker.room,
		Retry: func(state.FunctionKey) *dispatch.Retry { return f.retry.Load() },
		Renew: func(string) { f.renewals.Add(1) },
		Report: func(_ context.Context, end dispatch.Ending) ([]*eventspb.Append, error) {
			f.endings.Store(end.Execution, end)
			return nil, nil
		},
		Dates: func() (time.Time, bool) { return time.Now(), true },
		Span:  func(s Span) string { f.spans.Store(s.Name, s); return "trace of " + s.Name },
		Permit: func(_ *state.Version, target state.FunctionKey) error {
			if target.App != "shop" {
				return errors.New("no grant")
			}
			return nil
		},
	})
	f.ok(err)
	return e
}

func (f *fixture) deploy(name string) {
	f.cluster.Deploy("shop", name, &clusterpb.VersionConfig{Durable: true, DurableTimeoutMs: 300_000, DurableRetentionMs: 100_000})
}

func (f *fixture) limit(l *clusterpb.Limits) {
	f.cluster.Do(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "shop", Limits: l}}})
}

func (f *fixture) Put(ctx context.Context, r io.Reader) (string, int64, error) {
	if f.onPut != nil {
		f.onPut()
	}
	if err := ctx.Err(); err != nil {
		return "", 0, err
	}
	data, err := io.ReadAll(r)
	digest := fmt.Sprintf("%x", sha256.Sum256(data))
	f.blobs.Store(digest, data)
	return digest, int64(len(data)), err
}

// OpenAt behaves as if blobs without a reference were collected at once.
func (f *fixture) OpenAt(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
	referenced := false
	err := f.broker.Blobs(ctx, func(hex string, _ bool) { referenced = referenced || hex == digest })
	if data, ok := f.blobs.Load(digest); ok && referenced && err == nil {
		return io.NopCloser(bytes.NewReader(data.([]byte)[offset:])), nil
	}
	return nil, errors.New("the blob is lost")
}

// invocation is a call that waits for the test's reply.
type invocation struct {
	DurableExecutionArn, CheckpointToken string
	InitialExecutionState                Page
	UpdatedOperationIds                  []string

	f       *fixture
	call    *plugins.Call
	ref     Ref
	replies chan any // a body or an error
}

func (f *fixture) Deliver(ctx context.Context, call *plugins.Call, _ string) (*plugins.Result, string, error) {
	in := &invocation{f: f, call: call, replies: make(chan any, 1)}
	select {
	case f.calls <- in:
	case <-ctx.Done():
	}
	select {
	case r := <-in.replies:
		if err, ok := r.(error); ok {
			return nil, "", err
		}
		if result, ok := r.(*plugins.Result); ok {
			return result, "", nil
		}
		return &plugins.Result{Body: []byte(r.(string))}, "", nil
	case <-ctx.Done():
		return nil, "", ctx.Err()
	}
}

// next returns the next call, which must come within a second of the given delay, and not before.
func (f *fixture) next(after time.Duration) *invocation {
	f.Helper()
	begun := time.Now()
	select {
	case in := <-f.calls:
		if took := time.Since(begun); took < after-time.Millisecond {
			f.Fatalf("the function was called after %v, want %v", took, after)
		} else if in.call.Replay {
			f.ok(json.Unmarshal(in.call.Body, in))
			in.ref, _ = ParseARN(in.DurableExecutionArn)
		}
		return in
	case <-time.After(after + time.Second):
		f.Fatalf("the function was not called after %v", after)
		return nil
	}
}

func (f *fixture) quiet(d time.Duration) {
	f.Helper()
	select {
	case in := <-f.calls:
		f.Fatalf("%s was called with %.500s", in.call.Function, in.call.Body)
	case <-time.After(d):
	}
}

const pending, succeeded = `{"Status":"PENDING"}`, `{"Status":"SUCCEEDED","Result":"42"}`

func (in *invocation) reply(r any) {
	in.replies <- r
	synctest.Wait()
}

// batch parses updates, each written as "ID TYPE ACTION" and optional members of its JSON.
func batch(token string, updates ...string) *Checkpoint {
	q := &Checkpoint{CheckpointToken: token, Updates: make([]Update, len(updates))}
	for i, text := range updates {
		words := append(strings.SplitN(text, " ", 4), "")
		if err := json.Unmarshal([]byte("{"+words[3]+"}"), &q.Updates[i]); err != nil {
			panic(err)
		}
		q.Updates[i].ID, q.Updates[i].Type, q.Updates[i].Action = words[0], words[1], words[2]
	}
	return q
}

func wait(id string, seconds int) string {
	return fmt.Sprintf(`%s WAIT START "WaitOptions":{"WaitSeconds":%d}`, id, seconds)
}

func chained(id, function string) string {
	return fmt.Sprintf(`%s CHAINED_INVOKE START "Payload":"7","ChainedInvokeOptions":{"FunctionName":%q}`, id, function)
}

func (in *invocation) checkpoint(updates ...string) Page {
	in.f.Helper()
	news, next, err := in.f.Checkpoint(in.f.Context(), in.ref, batch(in.CheckpointToken, updates...))
	in.f.ok(err)
	in.CheckpointToken = next
	return news
}

func (f *fixture) invoke(name, input string, detach bool) (*plugins.Result, error) {
	call := plugins.NewCall("", "shop", "order", "", []byte(input))
	call.Execution, call.Detach = name, detach
	return f.Invoke(f.Context(), f.cluster.View().Function("shop", "order").Newest(), &call)
}

// begin starts an execution and returns its first invocation.
func (f *fixture) begin(name string) *invocation {
	f.Helper()
	_, err := f.invoke(name, "1", true)
	f.ok(err)
	return f.next(0)
}

// history reads the names of an execution's events, after the first, in small pages.
func (f *fixture) history(ref Ref, reverse bool) string {
	var names []string
	for p := (Paging{Limit: 2, Reverse: reverse}); p.Marker != "" || names == nil; {
		_, page, next, err := f.History(f.Context(), ref, p)
		f.ok(err)
		for _, e := range page {
			names = append(names, e.Event)
		}
		p.Marker = next
	}
	return strings.TrimPrefix(strings.Join(names, " "), "ExecutionStarted ")
}

func (f *fixture) describe(ref Ref) Document {
	f.Helper()
	d, err := f.newEngine().Describe(f.Context(), ref, true)
	f.ok(err)
	return d
}

func statuses(p Page) (text string) {
	for _, op := range p.Operations {
		if op.Type != TypeExecution {
			text += " " + op.ID + ":" + op.Status
		}
	}
	return strings.TrimSpace(text)
}

func (f *fixture) ok(err error) {
	f.Helper()
	f.is(err, nil)
}

func (f *fixture) is(err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Fatalf("got the error %v, want %v", err, want)
	}
}

func (f *fixture) equal(got, want any) {
	f.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Fatalf("got  %.2000v\nwant %.2000v", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// has checks the JSON of a value.
func (f *fixture) has(value any, parts ...string) {
	f.Helper()
	text, err := json.Marshal(value)
	for _, part := range parts {
		if err != nil || !bytes.Contains(text, []byte(part)) {
			f.Fatalf("%.2000s lacks %.200s (%v)", text, part, err)
		}
	}
}
