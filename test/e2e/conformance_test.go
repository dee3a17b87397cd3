package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// This file holds the rules that every source obeys. The tests that have the servers run them.

// source is one kind of source.
type source struct {
	kind string
	// create makes a source that may have that many calls at once, and returns its trigger's flags.
	create func(t *testing.T, name string, lanes int) string
	send   func(t *testing.T, name string, all ...sample)
	// spread, if set, waits until every node consumes for a trigger.
	spread func(t *testing.T, name string)
	// These say what its events can have. A row has a key of its own.
	keys, cloudEvents, tombstones bool
}

// sample is an event. Its tag is unique, and begins with the name of its source.
type sample struct {
	tag, key  string
	lane      int32
	tombstone bool
	// mode is binary or structured for a CloudEvent.
	mode string
}

// bigInteger is the first that a float64 cannot hold.
const bigInteger = "9007199254740993"

// encode returns the event's headers, with prefix for those of a CloudEvent, and its payload.
func (s sample) encode(prefix string) (map[string]string, []byte) {
	data := fmt.Appendf(nil, `{"tag":%q,"big":%s}`, s.tag, bigInteger)
	switch {
	case s.tombstone:
		return nil, nil
	case s.mode == "binary":
		return map[string]string{
			"content-type": "application/json", prefix + "specversion": "1.0", prefix + "id": s.tag, prefix + "type": "order.paid", prefix + "source": "/shop",
		}, data
	case s.mode == "structured":
		data, _ = cloudevent.Event{ID: s.tag, Type: "order.paid", Source: "/shop", Data: data}.Structured()
		return map[string]string{"content-type": cloudevent.StructuredType}, data
	}
	return map[string]string{"content-type": "application/json"}, data
}

func builtinSource(c *cluster, kind string) source {
	return source{
		kind: kind, keys: true, cloudEvents: true,
		create: func(t *testing.T, name string, _ int) string {
			if _, err := c.client().PutSource(t.Context(), "default", kind, name, wire.SourceSpec{}, 0); err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("--%s %s", kind, name)
		},
		send: func(t *testing.T, name string, all ...sample) {
			for _, s := range all {
				headers, body := s.encode("ce-")
				list := []string{wire.HeaderKey, s.key, wire.HeaderRequestID, s.tag}
				for name, value := range headers {
					list = append(list, name, value)
				}
				testenv.Until(t, "the event is accepted", func() bool {
					return sendRequest(t, c.nodes[0], "POST /v1/apps/default/sources/"+kind+"/"+name+"/events", string(body), withBearer(c.token), list...) == http.StatusAccepted
				})
			}
		},
	}
}

func (k *kafkaRig) source() source {
	return source{
		kind: "kafka", keys: true, cloudEvents: true, tombstones: true,
		create: func(t *testing.T, name string, lanes int) string {
			k.topic(t, name, int32(lanes))
			return "--kafka k/" + name
		},
		send: func(t *testing.T, name string, all ...sample) {
			var records []*kgo.Record
			for _, s := range all { // a timestamp before the trigger's start must not hide them
				headers, body := s.encode("ce_")
				r := &kgo.Record{Topic: name, Partition: s.lane, Key: []byte(s.key), Value: body, Timestamp: time.Now().Add(-24 * time.Hour)}
				for name, value := range headers {
					r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
				}
				records = append(records, r)
			}
			k.produce(t, records...)
		},
		spread: func(t *testing.T, name string) { k.shares(t, k.lags(t, name, 0), 1, 1, 1) },
	}
}

func jetStreamSource(js jetstream.JetStream) source {
	return source{
		kind: "jetstream", cloudEvents: true,
		create: func(t *testing.T, name string, _ int) string {
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name}); err != nil {
				t.Fatal(err)
			}
			return "--jetstream bus/" + name
		},
		send: func(t *testing.T, name string, all ...sample) {
			for _, s := range all {
				m := nats.NewMsg(name)
				var headers map[string]string
				headers, m.Data = s.encode("ce-")
				for name, value := range headers {
					m.Header.Set(name, value)
				}
				if _, err := js.PublishMsg(t.Context(), m); err != nil {
					t.Fatal(err)
				}
			}
		},
	}
}

func postgresSource(c *cluster, sql func(string) string) source {
	table := func(name string) string { return strings.ReplaceAll(name, "-", "_") }
	return source{
		kind: "postgres",
		create: func(t *testing.T, name string, _ int) string {
			sql(fmt.Sprintf("SET ROLE ann; CREATE TABLE %s (tag text PRIMARY KEY, big bigint); ALTER TABLE %[1]s REPLICA IDENTITY FULL", table(name)))
			o := operator{t, c.nodes[0].dir}
			o.do("stream create postgres/%s --connection db --tables %s", name, table(name))
			t.Cleanup(func() { o.do("stream delete postgres/%s --triggers --yes", name) }) // the server has few slots
			return "--postgres " + name
		},
		send: func(_ *testing.T, name string, all ...sample) {
			var rows []string
			for _, s := range all {
				rows = append(rows, fmt.Sprintf("('%s', %s)", s.tag, bigInteger))
			}
			sql("INSERT INTO " + table(name) + " VALUES " + strings.Join(rows, ","))
		},
	}
}

// conformance is the suite's function. It fails each call with a bad event, and holds those with a slow one.
type conformance struct {
	*cluster
	api     *client.Client
	release chan struct{}

	mu    sync.Mutex
	calls []relayed // that did not fail
}

func (s *conformance) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call relayed
	if body, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(body, &call) != nil || strings.Contains(string(call.Event), ".bad") {
		return // the function cannot parse that answer
	}
	s.mu.Lock()
	s.calls = append(s.calls, call)
	s.mu.Unlock()
	if strings.Contains(string(call.Event), ".slow") {
		select {
		case <-s.release:
		case <-r.Context().Done():
		}
	}
	_, _ = io.WriteString(w, "null")
}

// with waits for a call that has an event's tag, and returns all such calls.
func (s *conformance) with(t *testing.T, tag string) (found []relayed) {
	t.Helper()
	testenv.Within(t, kafkaWait, tag+" arrives", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		found = slices.DeleteFunc(slices.Clone(s.calls), func(c relayed) bool { return !strings.Contains(string(c.Event)+c.Attributes["event-keys"], `"`+tag) })
		if len(found) == 0 {
			return errors.New("no call has it")
		}
		return nil
	})
	return found
}

// do runs a command, which reaches a server and so may time out on an overloaded machine.
func (s *conformance) do(t *testing.T, format string, args ...any) {
	t.Helper()
	testenv.Within(t, kafkaWait, "the command succeeds", func() error {
		_, err := covey(append(strings.Fields(fmt.Sprintf(format, args...)), "--data-dir", s.nodes[0].dir)...)
		return err
	})
}

// backlog creates a source with events that wait for its trigger, and then enables that.
func (s *conformance) backlog(t *testing.T, from source, name, flags string, all ...sample) {
	t.Helper()
	s.do(t, "trigger create %s conform %s %s --set paused=true", name, from.create(t, name, 1), flags)
	t.Cleanup(func() { s.remove(t, name) })
	from.send(t, name, all...)
	s.do(t, "trigger resume %s", name)
}

func (s *conformance) remove(t *testing.T, trigger string) {
	if err := s.api.DeleteTrigger(context.WithoutCancel(t.Context()), "default", trigger); err != nil {
		t.Error(err)
	}
}

// deadLetters waits until a trigger has no other events, and returns their payloads.
func (s *conformance) deadLetters(t *testing.T, from source, name string, atLeast int) (dead []string) {
	t.Helper()
	kind := map[bool]string{true: "queue", false: "trigger"}[from.kind == "queue"]
	testenv.Within(t, kafkaWait, name+" is idle", func() error {
		backlog, err := s.api.Backlog(t.Context(), "default")
		if err != nil {
			return err
		}
		for _, q := range backlog.Queues {
			if q.Kind == kind && q.Name == name && q.Ready+q.Leased+q.Delayed > 0 {
				return fmt.Errorf("%+v", q)
			}
		}
		letters, err := s.api.Browse(t.Context(), "default", kind, name, client.BrowseQuery{Dead: true})
		if err != nil || len(letters.Items) < atLeast {
			return errors.Join(errors.New("it has too few dead letters"), err)
		}
		for _, m := range letters.Items {
			dead = append(dead, string(m.Content()))
		}
		return nil
	})
	return dead
}

// conform checks the sources on a cluster of three nodes, one of which it restarts.
func conform(t *testing.T, c *cluster, sources ...source) {
	s := &conformance{cluster: c, api: c.client(c.nodes...), release: make(chan struct{})}
	server := httptest.NewServer(s)
	defer func() { server.CloseClientConnections(); server.Close() }()
	s.do(t, "deploy conform %s --runtime python --env TEST=%s --set network=%[2]s --max-instances 1 --no-check",
		folder(t, "main.py", relaySource, "covey.yaml", "{timeout: 15m, concurrency: 64}"), server.Listener.Addr())
	var rules sync.WaitGroup
	for _, from := range sources {
		rules.Go(func() { // t.Parallel would wait for the other tests' slots
			t.Run(from.kind+"/a bad event dead-letters only itself", func(t *testing.T) { s.badEvent(t, from) })
			t.Run(from.kind+"/an old backlog keeps its meaning", func(t *testing.T) { s.meaning(t, from) })
		})
	}
	rules.Wait()
	t.Run("a stop waits for calls on other nodes", func(t *testing.T) { s.stop(t, sources) })
	s.do(t, "function delete conform --triggers --yes")
}

func (s *conformance) badEvent(t *testing.T, from source) {
	for _, attempts := range testenv.Size([]int{3}, []int{1, 3}) {
		name := fmt.Sprint(from.kind, "-tried-", attempts)
		var all []sample
		for _, tag := range []string{".1", ".2", ".bad", ".4", ".5"} {
			all = append(all, sample{tag: name + tag})
		}
		s.backlog(t, from, name, fmt.Sprintf("--batch 5 --set window=300ms --attempts %d --set minBackoff=10ms --set maxBackoff=10ms", attempts), all...)
		for _, good := range slices.Delete(all, 2, 3) {
			s.with(t, good.tag)
		}
		if dead := s.deadLetters(t, from, name, 1); len(dead) != 1 || !strings.Contains(dead[0], ".bad") {
			t.Errorf("the dead letters are %q", dead)
		}
	}
}

// meaning reads two sources, whose long names begin alike, with a maxAge that every event exceeds.
func (s *conformance) meaning(t *testing.T, from source) {
	ids := map[string]string{}
	for _, format := range []string{"raw", "cloudevents"} {
		name := from.kind + "-with-a-rather-long-name-" + format
		all := []sample{{tag: name + ".1", key: "ann"}, {tag: name + ".2", key: "ann"}}
		if from.cloudEvents {
			all = append(all, sample{tag: name + ".binary", mode: "binary"}, sample{tag: name + ".structured", mode: "structured"})
		}
		if from.tombstones {
			all = append(all, sample{tag: name + ".gone", key: name + ".gone", tombstone: true})
		}
		s.backlog(t, from, name, "--set maxAge=1ms --batch 5 --set window=100ms --set format="+format, all...)
		for _, sent := range all {
			got := find(s.with(t, sent.tag)[0], format, sent.tag)
			if other, taken := ids[got.ID]; taken || got.ID == "" {
				t.Errorf("%s has the ID %q, like %s", sent.tag, got.ID, other)
			}
			ids[got.ID] = sent.tag
			switch data := string(got.Data); {
			case from.keys && got.PartitionKey != sent.key,
				sent.tombstone != (got.Tombstone == "true"),
				sent.tombstone && cmp.Or(data, "null") != "null",
				!sent.tombstone && !strings.Contains(data, bigInteger),
				sent.mode != "" && (got.ID != sent.tag || strings.Contains(data, "specversion")),
				sent.mode != "" && format == "cloudevents" && (got.Type != "order.paid" || got.Source != "/shop"):
				t.Errorf("%+v arrived as %s", sent, got)
			}
		}
	}
}

// received is an event as a function sees it, in the terms of CloudEvents.
type received struct {
	ID, Type, Source, PartitionKey, Tombstone string
	Data                                      json.RawMessage
}

// find returns the event with a tag from a batch.
func find(call relayed, format, tag string) (got received) {
	var batch []json.RawMessage
	_ = json.Unmarshal(call.Event, &batch)
	keys := make([]string, len(batch))
	_ = json.Unmarshal([]byte(call.Attributes["event-keys"]), &keys)
	for i, e := range batch {
		switch {
		case !strings.Contains(string(e)+`"`+keys[i], `"`+tag):
		case format == "cloudevents":
			_ = json.Unmarshal(e, &got)
		default:
			got = received{ID: strings.Split(call.Attributes["event-ids"], ",")[i], PartitionKey: keys[i], Data: e}
			got.Tombstone = fmt.Sprint(slices.Contains(strings.Split(call.Attributes["event-tombstones"], ","), got.ID))
		}
	}
	return got
}

// stop ends a node while the function's only instance, on another node, has calls from every source.
func (s *conformance) stop(t *testing.T, sources []source) {
	before, busy := map[string]int{}, ""
	for _, from := range sources {
		name := from.kind + "-stop"
		s.do(t, "trigger create %s conform %s", name, from.create(t, name, 3))
		if from.spread != nil {
			from.spread(t, name)
		}
		for lane := range int32(3) { // one at a time, so that the nodes take turns
			tag := fmt.Sprint(name, ".slow", lane)
			from.send(t, name, sample{tag: tag, lane: lane})
			before[tag], busy = 0, s.with(t, tag)[0].Node
		}
	}
	for tag := range before {
		before[tag] = len(s.with(t, tag))
	}
	others := slices.DeleteFunc(s.others(s.leader()), func(n *node) bool { return n.name == busy || s.id(n) == busy })
	stopping := others[len(others)-1]
	defer time.AfterFunc(2*time.Second, func() { close(s.release) }).Stop() // an earlier end would abandon the calls
	stopping.stop()
	stopping.start("--runtimes", "python")
	<-s.release
	s.awaitHealthy(3, kafkaWait)
	for _, from := range sources {
		s.deadLetters(t, from, from.kind+"-stop", 0)
	}
	for tag, n := range before {
		if again := len(s.with(t, tag)) - n; again > 0 {
			t.Errorf("%s ran %d more times", tag, again)
		}
	}
}
