package connector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// scripted is an engine whose Consume is a test's function.
type scripted struct {
	Client
	server  *Server
	consume func(context.Context, *Server, Sink) error
}

func (s scripted) Check(context.Context, *Feed) error { return nil }
func (s scripted) Consume(ctx context.Context, _ *Feed, sink Sink) error {
	return s.consume(ctx, s.server, sink)
}

// goroutine is a Process without the sandbox.
type goroutine struct {
	*plugins.Conn
	theirs net.Conn
	once   sync.Once
	cause  error
}

func (g *goroutine) Kill(cause error) {
	g.once.Do(func() { g.cause = cause; _ = g.theirs.Close() })
}

func (g *goroutine) Wait() error {
	<-g.Done()
	g.Kill(errors.New("exited"))
	_ = g.Close()
	return g.cause
}

// newRemote returns the client of connection shop/bus, and a feed. Only the address "server:1" may be dialed.
func newRemote(t *testing.T, memory int64, consume func(context.Context, *Server, Sink) error) (*remote, *Feed) {
	cluster := statetest.New(t)
	engines := []Engine{{Name: "nats", Open: func(s *Server) (Client, error) { return scripted{server: s, consume: consume}, nil }}}
	limit := budget.New(memory)
	m, err := New(Config{
		Engines: engines, View: cluster.View, Self: func() state.NodeID { return "n" }, Budget: limit, Registerer: prometheus.NewRegistry(),
		Secret: func(_ context.Context, app, name string) ([]byte, error) { return []byte(app + "/" + name), nil },
		Dial: func(_ context.Context, _ *clusterpb.Connection, address string) (net.Conn, error) {
			if address != "server:1" {
				return nil, egress.ErrForbidden
			}
			ours, theirs := net.Pipe()
			go func() { _, _ = io.Copy(theirs, theirs) }()
			return ours, nil
		},
		Launch: func(ctx context.Context, _ string, cfg plugins.ConnConfig) (Process, error) {
			ours, file, err := plugins.Pair()
			if err != nil {
				return nil, err
			}
			theirs, err := frame.FileConn(file)
			if err != nil {
				return nil, err
			}
			go func() { _ = Serve(theirs, engines) }()
			g := &goroutine{Conn: plugins.NewConn(ours, cfg), theirs: theirs}
			_, err = g.Ready(ctx)
			return g, err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, client, err := m.open(t.Context(), &clusterpb.Connection{App: "shop", Name: "bus", Url: "nats://server:1", PasswordSecret: "PASSWORD"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if client.Close(); limit.Used() != 0 {
			t.Errorf("%d bytes are still reserved", limit.Used())
		}
	})
	from := &clusterpb.Trigger_Jetstream{Jetstream: &clusterpb.Remote{Connection: "bus", Name: "ORDERS"}}
	return client.(*remote), FeedOf(&clusterpb.Trigger{App: "shop", Name: "orders", From: from}, nil)
}

func work(revoked context.Context, deliveries ...*eventspb.Delivery) *events.Work {
	w := &events.Work{Queue: "trigger/bank/payments"}
	for _, d := range deliveries {
		w.Tasks = append(w.Tasks, &events.Task{Delivery: d, Revoked: revoked})
	}
	return w
}

func ignore(string, error) {}

func TestAProcessCannotSpeakForAnotherFeed(t *testing.T) {
	t.Parallel()
	forged := &eventspb.Message{Id: "1", Blob: strings.Repeat("a", 64), BlobBytes: 1, Attributes: map[string]string{
		"color": "red", events.AttrCaller: "token/admin", events.ReservedPrefix + "to": "http://x",
	}}
	lease := &eventspb.Lease{Queue: "trigger/bank/payments", Seq: 7, Attempt: 1, Fence: 99, Job: true}
	var kept Sink
	r, f := newRemote(t, 1<<30, func(ctx context.Context, _ *Server, sink Sink) error {
		kept = sink
		verdicts, err := sink.Process(work(ctx, &eventspb.Delivery{Message: forged, Lease: lease}, new(eventspb.Delivery), new(eventspb.Delivery)))
		if err != nil || verdicts[0].GetDelayMs() != 5 || verdicts[1] != nil || verdicts[2].GetVerdict() != eventspb.Verdict_VERDICT_DONE {
			t.Errorf("got %v, %v", verdicts, err)
		}
		_, err = sink.Commit(ctx, Checkpoint{}, forged)
		return errors.Join(err, sink.Bury(ctx, forged, &eventspb.Settle{Lease: lease}))
	})
	checked := 0
	check := func(m *eventspb.Message, l *eventspb.Lease) {
		want := &eventspb.Message{Id: "1", Attributes: map[string]string{"color": "red", events.AttrCaller: "connection/bus"}}
		if checked++; !proto.Equal(m, want) || l != nil && !proto.Equal(l, &eventspb.Lease{Queue: "trigger/shop/orders", Seq: 7, Attempt: 1}) {
			t.Errorf("the node accepted %v under %v", m, l)
		}
	}
	err := r.Consume(t.Context(), f, Sink{
		Report: ignore,
		Process: func(w *events.Work) ([]*eventspb.Settle, error) {
			if check(w.Tasks[0].GetMessage(), w.Tasks[0].GetLease()); w.Queue != f.Name || w.Tasks[1].GetLease().GetQueue() != f.Name {
				t.Errorf("the work is for %s", w.Queue)
			}
			return []*eventspb.Settle{{Verdict: eventspb.Verdict_VERDICT_RETRY, DelayMs: 5}, nil, done}, nil
		},
		Commit: func(_ context.Context, _ Checkpoint, messages ...*eventspb.Message) (uint64, error) {
			check(messages[0], nil)
			return 1, nil
		},
		Bury: func(_ context.Context, m *eventspb.Message, s *eventspb.Settle) error {
			check(m, s.GetLease())
			return nil
		},
	})
	if err != nil || checked != 3 {
		t.Errorf("after %d messages: %v", checked, err)
	}
	if _, err := kept.Commit(t.Context(), Checkpoint{}, forged); err == nil {
		t.Error("the process has kept the feed")
	}
}

func TestAProcessHasOnlyItsSecretsAndTheAllowedAddresses(t *testing.T) {
	t.Parallel()
	r, f := newRemote(t, 1<<30, func(ctx context.Context, s *Server, _ Sink) error {
		if _, err := s.Dial(ctx, "tcp", "metadata:80"); !errors.Is(err, egress.ErrForbidden) || s.Password != "shop/PASSWORD" {
			t.Errorf("with password %q: %v", s.Password, err)
		}
		for n := 0; ; n++ {
			conn, err := s.Dial(ctx, "tcp", s.Addresses[0])
			if err != nil {
				return Explain(fmt.Errorf("socket %d\x1b[2J: %w", n, err), "use fewer")
			}
			defer conn.Close()
			sent, echo := fmt.Appendf(nil, "%4d", n), make([]byte, 4)
			_, _ = conn.Write(sent)
			if _, err := io.ReadFull(conn, echo); err != nil || !bytes.Equal(echo, sent) {
				return fmt.Errorf("socket %d echoed %q: %w", n, echo, err)
			}
		}
	})
	err := r.Consume(t.Context(), f, Sink{Report: ignore})
	problem, remedy := errdefs.Explain(err, "")
	if !errors.Is(err, errdefs.ErrOverloaded) || !strings.HasPrefix(problem, fmt.Sprint("socket ", maxSockets, " [2J")) || remedy != "use fewer" {
		t.Errorf("got %q with remedy %q", problem, remedy)
	}
	if _, err := r.Append(t.Context(), f, nil, nil); !errors.Is(err, errUnable) {
		t.Errorf("appending to an engine that cannot: %v", err)
	}
}

func TestDecodingIsChargedForWhatItAllocates(t *testing.T) {
	t.Parallel()
	r, f := newRemote(t, 16<<20, func(ctx context.Context, _ *Server, sink Sink) error {
		bomb := &eventspb.KafkaRecord{Headers: make([]*eventspb.KafkaHeader, 1<<17)} // 256 KiB on the wire
		_, err := sink.Process(work(ctx, &eventspb.Delivery{Message: &eventspb.Message{Kafka: bomb}}))
		return err
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var reported error
	_ = r.Consume(ctx, f, Sink{
		Process: func(*events.Work) ([]*eventspb.Settle, error) { cancel(); return nil, nil },
		Report: func(_ string, err error) {
			if err != nil {
				reported = err
				cancel()
			}
		},
	})
	if !strings.Contains(fmt.Sprint(reported), "--inflight-memory") {
		t.Errorf("the feed reported %v", reported)
	}
}

func TestACrashRevokesTheEventsAndIsReportedAfterTheRestart(t *testing.T) {
	t.Parallel()
	r, f := newRemote(t, 1<<30, func(ctx context.Context, _ *Server, sink Sink) error {
		_, err := sink.Process(&events.Work{Tasks: []*events.Task{{Delivery: new(eventspb.Delivery)}}})
		return err
	})
	ended := false
	err := r.Consume(t.Context(), f, Sink{Report: ignore, Process: func(w *events.Work) ([]*eventspb.Settle, error) {
		r.child.kill(errors.New("crashed: panic"))
		<-w.Tasks[0].Revoked.Done()
		ended = true
		return nil, nil
	}})
	if !ended || !strings.Contains(fmt.Sprint(err), "its connector crashed: panic") {
		t.Errorf("Consume returned %v, and the call had ended: %v", err, ended)
	}
	var reported error
	testenv.Poll(t, func() error {
		return r.Consume(t.Context(), f, Sink{
			Report:  func(_ string, err error) { reported = err },
			Process: func(*events.Work) ([]*eventspb.Settle, error) { return []*eventspb.Settle{done}, nil },
		})
	})
	if reported == nil || r.Check(t.Context(), nil) == nil {
		t.Error("the restart hides the crash")
	}
}

// killable records when it was killed.
type killable struct {
	Process
	ended chan struct{}
}

func (k killable) Kill(error) { close(k.ended) }

func TestAProcessThatIgnoresAStopIsKilledOnceItsEventsHaveEnded(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		p, l, began := killable{ended: make(chan struct{})}, new(loan), time.Now()
		l.busy.Add(1)
		time.AfterFunc(time.Hour+time.Second, func() { l.served.Add(1); l.busy.Add(-1) })
		(&child{process: p}).awaitEnd(p.ended, l)
		if after := time.Since(began) - time.Hour; after <= stopGrace || after > 2*stopGrace {
			t.Errorf("it was killed %v after its last event", after)
		}
	})
}

// fill gives every field of m a value.
func fill(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		switch field := m.Descriptor().Fields().Get(i); {
		case field.IsMap():
			m.Mutable(field).Map().Set(protoreflect.ValueOfString("name").MapKey(), protoreflect.ValueOfString("value"))
		case field.IsList() && field.Kind() == protoreflect.StringKind:
			m.Mutable(field).List().Append(protoreflect.ValueOfString("value"))
		case field.IsList():
			fill(m.Mutable(field).List().AppendMutable().Message())
		case field.Message() != nil:
			fill(m.Mutable(field).Message())
		default:
			m.Set(field, protoreflect.ValueOf(map[protoreflect.Kind]any{
				protoreflect.EnumKind: protoreflect.EnumNumber(1),
				protoreflect.BoolKind: true, protoreflect.StringKind: string(field.Name()), protoreflect.BytesKind: []byte(field.Name()),
				protoreflect.Int32Kind: int32(-i), protoreflect.Int64Kind: int64(-i), protoreflect.Uint32Kind: uint32(i + 2), protoreflect.Uint64Kind: uint64(i + 2),
			}[field.Kind()]))
		}
	}
}

func TestEveryFieldOfADeliveryCrossesOrIsWithheld(t *testing.T) {
	t.Parallel()
	want, e := new(eventspb.Delivery), new(envelope)
	fill(want.ProtoReflect())
	encodeTasks(e, work(t.Context(), want).Tasks)
	got, err := decodeTasks(e, &Feed{Name: "own"})
	want.Lease.Queue, want.Lease.Job, want.Lease.Fence, want.Position, want.Message.Blob, want.Message.BlobBytes = "own", false, 0, 0, "", 0
	want.Lost, want.Crashes = 0, 0                                      // engines count every delivery
	want.Message.Barrier = false                                        // only a built-in queue can honor it
	want.Message.Group, want.Message.Priority, want.WaitedMs = "", 0, 0 // only a built-in queue takes turns
	want.Unhurried = false                                              // only the cluster commits outcomes together
	want.Postponements = 0                                              // only a built-in queue delays without an attempt
	want.After = nil                                                    // only a built-in queue follows a group
	// A connector must not name blobs or objects, which the node would read and write for it.
	want.Message.Pieces, want.Message.Sha256, want.Message.Input, want.Message.Output = nil, nil, nil, nil
	if err != nil || !proto.Equal(got.Tasks[0].Delivery, want) {
		t.Errorf("got %v, %v\nwant %v", got.Tasks[0].Delivery, err, want)
	}
}

func FuzzEnvelope(f *testing.F) {
	full, e := new(eventspb.Delivery), new(envelope)
	fill(full.ProtoReflect())
	encodeTasks(e, work(f.Context(), full, full).Tasks)
	seed, _ := proto.Marshal(e)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		e := new(envelope)
		n, err := objects(b, e.ProtoReflect().Descriptor())
		if err != nil || n > 1<<16 || proto.Unmarshal(b, e) != nil {
			return
		}
		if w, _ := decodeTasks(e, new(Feed)); n < int64(taskObjects*len(w.Tasks)+len(e.GetMessages())+len(e.GetSettles())) {
			t.Errorf("counted %d objects in %v", n, e)
		}
	})
}
