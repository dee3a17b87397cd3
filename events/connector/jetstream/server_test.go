package jetstream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// rig is a server with the stream S, a client of the user covey, and the sink of a trigger.
type rig struct {
	*client
	t        *testing.T
	dir      string
	settings string
	process  *exec.Cmd
	admin    jetstream.JetStream
	feed     *connector.Feed

	mu         sync.Mutex
	got        []string
	checkpoint connector.Checkpoint
	said       map[string]string // problems by part, and incidents by their text
}

// newRig starts a server with settings for JetStream and for the account.
func newRig(t *testing.T, server, account, domain string) *rig {
	t.Parallel()
	address := loopback.Address(t)
	r := &rig{t: t, dir: t.TempDir(), said: map[string]string{}}
	r.settings = fmt.Sprintf("listen: %s\njetstream {store_dir: %q, %s}\naccounts {A {jetstream {%s}, users: [{user: admin, password: p}, {user: covey, password: p, permissions {%%s}}]}}",
		address, r.dir+"/data", server, account)
	r.permit("")
	r.start()
	t.Cleanup(r.stop)
	testenv.Poll(t, func() error {
		conn, err := nats.Connect("admin:p@"+address, nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond))
		if err == nil {
			t.Cleanup(conn.Close)
			r.admin, err = jetstream.New(conn, jetstream.WithDefaultTimeout(testenv.Timeout))
		}
		return err
	})
	query, _ := url.ParseQuery(domain)
	query.Set("mechanism", "plain")
	opened, err := open(&connector.Server{Addresses: []string{address}, User: "covey", Password: "p", Query: query, Dial: new(net.Dialer).DialContext})
	r.must(nil, err)
	r.client = opened.(*client)
	t.Cleanup(r.Close)
	r.feed = connector.FeedOf(&clusterpb.Trigger{
		App: "a", Name: "t", StartUnixMs: 1, Retry: &clusterpb.Retry{Attempts: 3}, From: &clusterpb.Trigger_Jetstream{Jetstream: &clusterpb.Remote{Connection: "c", Name: "S"}},
	}, nil)
	r.stream(jetstream.StreamConfig{})
	return r
}

func (r *rig) must(_ any, err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) start() {
	r.process = exec.Command(testenv.Program(r.t, "nats-server"), "-c", r.dir+"/conf")
	r.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	r.must(nil, r.process.Start())
}

func (r *rig) stop() { _, _ = r.process.Process.Signal(syscall.SIGINT), r.process.Wait() }

// permit replaces the user's permissions.
func (r *rig) permit(permissions string) {
	r.must(nil, os.WriteFile(r.dir+"/conf", fmt.Appendf(nil, r.settings, permissions), 0o600))
	if r.process != nil {
		r.must(nil, r.process.Process.Signal(syscall.SIGHUP))
	}
}

func (r *rig) stream(config jetstream.StreamConfig) {
	config.Name, config.MaxBytes = "S", 1<<20
	r.must(r.admin.CreateOrUpdateStream(r.t.Context(), config))
}

func (r *rig) publish(texts string) {
	for text := range strings.FieldsSeq(texts) {
		testenv.Poll(r.t, func() error {
			ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
			defer cancel()
			_, err := r.admin.Publish(ctx, "S", []byte(text), jetstream.WithMsgID(text))
			return err
		})
	}
}

func (r *rig) locked(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

// consume does what the Manager does, until stop is called.
func (r *rig) consume() (stop func()) {
	sink := connector.Sink{
		Policy: func() connector.Policy {
			return connector.Policy{Serve: true, Batch: 1, MaxInFlight: 1000, Nodes: 1, Slots: -1}
		},
		Process: func(w *events.Work) ([]*eventspb.Settle, error) {
			r.locked(func() { r.got = append(r.got, string(w.Tasks[0].GetMessage().GetBody())) })
			return []*eventspb.Settle{{Verdict: eventspb.Verdict_VERDICT_DONE}}, nil
		},
		Checkpoint: func(context.Context) (c connector.Checkpoint, _ error) {
			r.locked(func() { c = r.checkpoint })
			return c, nil
		},
		Commit: func(_ context.Context, c connector.Checkpoint, _ ...*eventspb.Message) (uint64, error) {
			r.locked(func() { r.checkpoint = c })
			return 0, nil
		},
		Report: func(part string, err error) {
			r.locked(func() {
				if delete(r.said, part); err != nil {
					r.said[part] = err.Error()
				}
			})
		},
		Incident: func(_ context.Context, err error) error {
			r.locked(func() { r.said[err.Error()] = "" })
			return nil
		},
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
			if err := r.Consume(ctx, r.feed, sink); ctx.Err() == nil {
				sink.Report("", err)
			}
		}
	})
	r.t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// await waits until exactly these messages have run since the last time, and the sink has been
// told only this, or nothing.
func (r *rig) await(texts, told string) {
	r.t.Helper()
	testenv.Within(r.t, 3*testenv.Timeout, "the consumer catches up", func() (err error) {
		r.locked(func() {
			if slices.Sort(r.got); strings.Join(r.got, " ") != texts || len(r.said) != min(len(told), 1) || !strings.Contains(fmt.Sprint(r.said), told) {
				err = fmt.Errorf("got %v and %v", r.got, r.said)
			} else {
				r.got = nil
			}
		})
		return err
	})
}

// refuses waits until Check fails with a text.
func (r *rig) refuses(text string) {
	r.t.Helper()
	testenv.Within(r.t, 3*testenv.Timeout, "the check fails", func() error {
		if err := r.Check(r.t.Context(), r.feed); !strings.Contains(fmt.Sprint(err), text) {
			return errors.Join(errors.New("no "+text), err)
		}
		return nil
	})
}

func TestIntegrationPositionsAreCompared(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "nats-server")
	restart := func(r *rig, script string) {
		r.stop()
		r.must(exec.Command("sh", "-ec", "cd "+r.dir+"; "+script).Output())
		r.start()
	}
	for name, c := range map[string]struct {
		change         func(r *rig)
		want, incident string
	}{
		"restart": {func(r *rig) { restart(r, "true"); r.publish("x") }, "x", ""},
		"read, then purged": {func(r *rig) {
			r.stream(jetstream.StreamConfig{MaxMsgs: 1})
			r.publish("x")
		}, "x", ""},
		"expired": {func(r *rig) {
			r.stream(jetstream.StreamConfig{MaxMsgs: 1})
			r.publish("v w x")
		}, "x", "between sequences 4 and 5 were deleted"},
		"purged": {func(r *rig) {
			r.publish("v w")
			s, err := r.admin.Stream(r.t.Context(), "S")
			r.must(nil, err)
			r.must(nil, s.Purge(r.t.Context()))
			r.publish("x")
		}, "x", "between sequences 4 and 5 were deleted"},
		"consumer deleted": {func(r *rig) {
			r.must(nil, r.admin.DeleteConsumer(r.t.Context(), "S", r.feed.Group))
			r.publish("x")
		}, "x", "was deleted after sequence 3"},
		"stream replaced": {func(r *rig) {
			r.must(nil, r.admin.DeleteStream(r.t.Context(), "S"))
			r.stream(jetstream.StreamConfig{})
			r.publish("u v w x")
		}, "u v w x", "it was replaced"},
		"restored": {func(r *rig) { restart(r, "rm -r data; mv copy data"); r.publish("u v w x") }, "u v w x", "went back behind sequence 3"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, "", "", "")
			r.publish("a")
			stop := r.consume()
			r.await("a", "")
			stop()
			restart(r, "cp -a data copy")
			r.publish("b c")
			stop = r.consume()
			r.await("b c", "")
			stop()
			c.change(r)
			r.consume()
			r.await(c.want, c.incident)
		})
	}
}

func TestIntegrationLimitsAreObeyed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "nats-server")
	for name, c := range map[string]struct{ server, account, domain string }{
		"server":  {server: "limits {max_ack_pending: 2, max_request_batch: 1, duplicate_window: 5s}"},
		"account": {account: "max_ack_pending: 2, max_consumers: 1, max_bytes_required: true, max_file: 100M, max_mem: 1M"},
		"domain":  {server: "domain: hub", domain: "domain=hub"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, c.server, c.account, c.domain)
			r.must(nil, r.Check(t.Context(), connector.FeedOf(nil, &clusterpb.Source{Kind: "queue", App: "a", Name: "q", Connection: "c", Remote: "Q"})))
			r.must(nil, r.Check(t.Context(), r.feed))
			r.publish("a b c")
			r.consume()
			r.await("a b c", "")
			r.must(nil, r.Check(t.Context(), r.feed))
			if other := *r.feed; name == "account" {
				other.Group = "other"
				if err := r.Check(t.Context(), &other); !strings.Contains(fmt.Sprint(err), "max_consumers") {
					t.Errorf("a second trigger got %v", err)
				}
			}
		})
	}
}

func TestIntegrationANamedConsumerStaysAsItIs(t *testing.T) {
	testenv.Slow(t)
	r := newRig(t, "", "", "")
	r.feed.Trigger.GetJetstream().Group = "lossy"
	r.must(r.admin.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "lossy", MaxDeliver: 1}))
	r.refuses("max_deliver")
	r.feed.Trigger.GetJetstream().Group = "mine"
	r.publish("a b c")
	r.must(r.admin.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{
		Durable: "mine", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 2, MaxAckPending: 7, MaxRequestBatch: 1, MaxRequestExpires: 200 * time.Millisecond,
	}))
	stop := r.consume()
	r.await("b c", "")
	stop()
	r.must(nil, r.Release(t.Context(), r.feed))
	if kept, err := r.admin.Consumer(t.Context(), "S", "mine"); err != nil || kept.CachedInfo().Config.MaxAckPending != 7 {
		t.Errorf("the consumer is %+v, %v", kept, err)
	}
}

func TestIntegrationPermissionsAreNamedUntilGranted(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "nats-server")
	for subject, permissions := range map[string]string{
		"$JS.ACK.S":                   `publish {deny: "$JS.ACK.>"}`,
		"$JS.API.CONSUMER.MSG.NEXT.S": `publish {deny: "$JS.API.CONSUMER.MSG.>"}`,
		"_INBOX":                      `subscribe {deny: "_INBOX.>"}`,
	} {
		t.Run(strings.TrimPrefix(subject, "$"), func(t *testing.T) {
			r := newRig(t, "", "", "")
			r.permit(permissions)
			r.refuses(subject)
			r.publish("a")
			r.consume()
			r.await("", subject)
			r.permit("")
			r.await("a", "")
		})
	}
}

func TestIntegrationARefusedPublishIsDefinite(t *testing.T) {
	testenv.Slow(t)
	r := newRig(t, "", "", "")
	r.stream(jetstream.StreamConfig{MaxMsgs: 1, Discard: jetstream.DiscardNew})
	r.publish("a")
	for _, c := range [][2]string{{"", "maximum messages"}, {`publish {deny: "S"}`, "Permissions Violation"}} {
		r.permit(c[0])
		testenv.Poll(t, func() error {
			_, err := r.Append(t.Context(), r.feed, &eventspb.Txn{Appends: []*eventspb.Append{{}}}, []*eventspb.Message{{Id: "m"}})
			if !errors.Is(err, errdefs.ErrConflict) || !strings.Contains(err.Error(), c[1]) {
				return errors.Join(errors.New("no "+c[1]), err)
			}
			return nil
		})
	}
}

func TestIntegrationAGapBeforeTheFirstRunIsReported(t *testing.T) {
	testenv.Slow(t)
	r := newRig(t, "", "", "")
	r.stream(jetstream.StreamConfig{MaxMsgs: 1})
	r.publish("a b")
	r.feed.Trigger.Revision = 1
	r.must(nil, r.Check(t.Context(), r.feed))
	r.publish("c")
	r.consume()
	r.await("c", "between sequences 2 and 2")
}

func TestIntegrationAQueueOnAnInterestStreamKeepsEarlyMessages(t *testing.T) {
	testenv.Slow(t)
	r := newRig(t, "", "", "")
	r.must(nil, r.admin.DeleteStream(t.Context(), "S"))
	r.stream(jetstream.StreamConfig{Retention: jetstream.InterestPolicy})
	r.feed = connector.FeedOf(&clusterpb.Trigger{App: "a", Name: "t"}, &clusterpb.Source{Kind: "queue", App: "a", Name: "q", Connection: "c", Remote: "S"})
	r.must(r.Append(t.Context(), r.feed, &eventspb.Txn{Appends: []*eventspb.Append{{}}}, []*eventspb.Message{{Id: "m", Body: []byte("early")}}))
	r.consume()
	r.await("early", "")
}
