package store

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

var (
	someQueues    = []string{"queue/a/1", "queue/a/2"}
	someStreams   = []string{"topic/a/1", "table/a/2"}
	someKeyspaces = []string{"table/a/2", "tick/a/"}
	someBlobs     = []string{"", strings.Repeat("a", 64), strings.Repeat("b", 64)}
)

// generator draws transactions over a few names, so that they interact.
type generator struct {
	*rapid.T
	m  *model
	id int
}

func pick[T any](d *generator, what string, from ...T) T {
	return rapid.SampledFrom(from).Draw(d.T, what)
}

func (d *generator) seq() uint64 { return rapid.Uint64Range(0, 12).Draw(d.T, "seq") }

// some returns a few sequence numbers, usually none.
func (d *generator) some() []uint64 {
	if rapid.IntRange(0, 2).Draw(d.T, "named") > 0 {
		return nil
	}
	return []uint64{d.seq(), d.seq() + 13}
}

func (d *generator) when() int64 { return pick[int64](d, "when", 0, 0, 3, 10) }

// txn draws one transaction with one to three parts.
func (d *generator) txn() *eventspb.Txn {
	txn := &eventspb.Txn{ClockMs: max(0, d.m.now+rapid.Int64Range(-1, 4).Draw(d.T, "later"))}
	for range rapid.IntRange(1, 3).Draw(d.T, "parts") {
		d.part(txn)
	}
	if OnlyAppends(txn) {
		txn.Dedup = pick(d, "transaction dedup", "", "", "all")
	}
	return txn
}

// part adds one random operation to txn.
func (d *generator) part(txn *eventspb.Txn) {
	queue, stream, keyspace := pick(d, "queue", someQueues...), pick(d, "stream", someStreams...), pick(d, "space", someKeyspaces...)
	key, emit := pick(d, "key", "x", "y", "z"), pick(d, "emit", "", stream)
	switch rapid.IntRange(0, 19).Draw(d.T, "part") {
	case 0, 1, 2, 3, 4:
		d.id++
		a := &eventspb.Append{
			Queue: queue, Dedup: pick(d, "dedup", "", "", "", "once"),
			Message: events.Encode(&eventspb.Message{
				Id: fmt.Sprint("m", d.id), Key: pick(d, "order", "", "", key), Body: []byte(key), Blob: pick(d, "blob", someBlobs...),
				Attributes: map[string]string{"a": key, "b": keyspace},
			}),
		}
		if d.id%2 == 0 {
			a.Queue, a.Stream = "", stream
		} else {
			a.DelayMs = d.when()
		}
		txn.Appends = append(txn.Appends, a)
	case 5, 6, 7, 8:
		d.settle(txn)
	case 9, 10, 11:
		txn.Puts = append(txn.Puts, &eventspb.Put{
			Keyspace: keyspace, Key: key, Value: []byte(emit), TtlMs: d.when(), Emit: emit, Blobs: []string{pick(d, "blob", someBlobs[1:]...)},
		})
	case 12:
		txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: keyspace, Key: key, Emit: emit})
	case 13:
		c := &eventspb.Condition{Keyspace: keyspace, Key: key, Test: &eventspb.Condition_Exists{Exists: d.id%2 == 0}}
		switch d.id % 4 {
		case 1:
			c.Test = &eventspb.Condition_Revision{Revision: d.seq()}
		case 2:
			c.Test = &eventspb.Condition_Below{Below: []byte(emit)}
		case 3:
			c.Keyspace, c.Test = pick(d, "place", queue, stream), &eventspb.Condition_Newest{Newest: d.seq()}
		}
		txn.Conditions = append(txn.Conditions, c)
	case 14:
		s := &eventspb.Subscribe{Stream: stream, Queue: queue, Replay: d.id%2 == 0}
		switch d.id % 3 {
		case 1:
			s.From = &eventspb.Subscribe_Position{Position: d.seq()}
		case 2:
			s.From = &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: d.m.now - 5}
		}
		txn.Subscribes = append(txn.Subscribes, s)
	case 15, 16:
		from := d.m.cursors[[2]string{stream, queue}]
		f := &eventspb.Feed{Stream: stream, Queue: queue, From: from, To: from + d.seq()}
		for p := f.GetFrom(); p <= f.GetTo(); p += 1 + uint64(d.id%2) {
			f.Accepted = append(f.Accepted, p)
		}
		txn.Feeds = append(txn.Feeds, f)
	case 17:
		txn.Trims = append(txn.Trims, &eventspb.Trim{Stream: stream, Before: d.seq() * 3})
	case 18:
		if d.id%3 == 0 {
			txn.Redrives = append(txn.Redrives, &eventspb.Redrive{Queue: queue, Seqs: d.some()})
			return
		}
		txn.Purges = append(txn.Purges, &eventspb.Purge{Queue: queue, Seqs: d.some(), Except: []uint64{d.seq()}, Dead: d.id%2 == 0})
	default:
		switch d.id % 4 {
		case 0:
			txn.Drops = append(txn.Drops, &eventspb.Drop{Queue: queue})
		case 1:
			txn.Drops = append(txn.Drops, &eventspb.Drop{Stream: stream})
		case 2:
			txn.Drops = append(txn.Drops, &eventspb.Drop{Keyspace: keyspace})
		default:
			txn.Unsubscribes = append(txn.Unsubscribes, &eventspb.Unsubscribe{Stream: stream, Queue: queue})
		}
	}
}

// settle settles a live message, usually with the correct attempt.
func (d *generator) settle(txn *eventspb.Txn) {
	for name, q := range sorted(d.m.queues) {
		if len(q.waiting) == 0 || len(txn.GetSettles()) > 0 && txn.GetSettles()[0].GetLease().GetQueue() != name {
			continue
		}
		x := pick(d, "message", q.waiting...)
		s := settle(name, x.seq, x.attempt, pick(d, "verdict",
			eventspb.Verdict_VERDICT_DONE, eventspb.Verdict_VERDICT_RETRY, eventspb.Verdict_VERDICT_RELEASE, eventspb.Verdict_VERDICT_DEAD))
		if s.Verdict != eventspb.Verdict_VERDICT_DONE {
			s.DelayMs = d.when()
		}
		s.Lease.Attempt += uint32(rapid.IntRange(0, 9).Draw(d.T, "wrong") / 9)
		txn.Settles = append(txn.Settles, s)
		return
	}
}

// sorted iterates over a map in key order.
func sorted[V any](m map[string]V) func(func(string, V) bool) {
	return func(yield func(string, V) bool) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			if !yield(k, m[k]) {
				return
			}
		}
	}
}

// dump returns the file's entire contents.
func dump(t fataler, m *Store) map[string]string {
	found := map[string]string{}
	if err := m.Sync(); err != nil {
		t.Fatalf("sync: %v", err)
	}
	err := m.file.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				found[fmt.Sprintf("%s/%x", name, k)] = string(v)
				return nil
			})
		})
	})
	if err != nil {
		t.Fatalf("dump: %v", err)
	}
	return found
}

type fataler interface{ Fatalf(string, ...any) }

func reopen(t fataler, path string) *Store {
	m, err := Open(path)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	m.file.NoSync = true // the OS does not crash in tests, and syncing a busy disk is slow
	return m
}

func TestStoreMatchesModel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runs := 0
	rapid.Check(t, func(rt *rapid.T) {
		runs++
		path := filepath.Join(dir, fmt.Sprint(runs))
		m := reopen(rt, path)
		defer func() { _ = m.Close() }()
		d := &generator{T: rt, m: newModel()}
		var log []Entry
		for i := range rapid.IntRange(1, 40).Draw(rt, "entries") {
			e := Entry{Index: uint64(i*2 + 1)}
			var want []string
			for j := range rapid.IntRange(1, 2).Draw(rt, "txns") {
				txn := d.txn()
				d.m.now = max(d.m.now, txn.GetClockMs())
				txn.TimeUnixMs = d.m.now
				if j == 0 {
					d.m.expire()
				}
				code, out := d.m.apply(txn)
				want = append(want, fmt.Sprint(code, seqs(out)))
				e.Txns = append(e.Txns, txn)
			}
			log = append(log, e)
			results, err := m.Apply([]Entry{e})
			if err != nil {
				rt.Fatalf("apply: %v", err)
			}
			for j, r := range results[0] {
				if got := fmt.Sprint(r.GetRefusal().GetCode(), seqs(r.GetOutcome())); got != want[j] {
					rt.Fatalf("entry %d, transaction %d: %s, want %s\n%v\n%v", e.Index, j, got, want[j], e.Txns[j], r)
				}
			}
			compare(rt, m, d.m)
		}
		checkReplay(rt, m, log, path+"-again")
		checkCleanup(rt, m, d.m)
	})
}

// seqs reduces an outcome to the fields that the model tracks.
func seqs(o *eventspb.Outcome) string {
	if o == nil {
		return "refused"
	}
	s := fmt.Sprintf("revision %d, moved %d", o.GetRevision(), o.GetMoved())
	for _, r := range o.GetReceipts() {
		s += fmt.Sprintf(", %s at %d (%t)", r.GetId(), r.GetSeq(), r.GetDuplicate())
	}
	return s
}

// must fails the test on a read error.
func must[T any](t fataler) func(T, error) T {
	return func(v T, err error) T {
		if err != nil {
			t.Fatalf("read: %v", err)
		}
		return v
	}
}

// compare checks all readable state against the model.
func compare(t *rapid.T, m *Store, want *model) {
	for _, name := range someQueues {
		q := want.queues[name]
		if q == nil {
			q = &modelQueue{}
		}
		compareList(t, name, must[[]*eventspb.Stored](t)(m.Waiting(name, 0, 1000)), q.waiting)
		dead := must[*eventspb.BrowseResponse](t)(m.Browse(&eventspb.BrowseRequest{Queue: name, Dead: true, Max: 1000}))
		compareList(t, name+", dead", dead.GetMessages(), q.dead)
		for _, key := range []string{"x", "y", "z"} {
			first := uint64(0)
			if i := slices.IndexFunc(q.waiting, func(x *modelMessage) bool { return x.msg.GetKey() == key }); i >= 0 {
				first = q.waiting[i].seq
			}
			if got, _, err := m.Head(name, key); err != nil || got != first {
				t.Fatalf("first %q in %s: %d, want %d (%v)", key, name, got, first, err)
			}
		}
	}
	for _, name := range someStreams {
		s := want.streams[name]
		if s == nil {
			s = &modelStream{}
		}
		records, _, err := m.Records(name, 0, 1000, 1<<20)
		if err != nil || len(records) != len(s.records) {
			t.Fatalf("%s has %d records, want %d (%v)", name, len(records), len(s.records), err)
		}
		for i, r := range records {
			compareRecord(t, r, s.records[i])
		}
	}
	for _, name := range someKeyspaces {
		var items []*eventspb.Item
		if s := want.keyspaces[name]; s != nil {
			for _, i := range sorted(s.items) {
				items = append(items, i.Item)
			}
		}
		got := must[*eventspb.RangeResponse](t)(m.Range(&eventspb.RangeRequest{Keyspace: name, Max: 1000}))
		if diff := cmp.Diff(items, got.GetItems(), protocmp.Transform()); diff != "" {
			t.Fatalf("items of %s: %s", name, diff)
		}
	}
	subs := map[[2]string]uint64{}
	for _, s := range must[[]Subscription](t)(m.Subscriptions()) {
		subs[[2]string{s.Stream, s.Queue}] = s.Position
	}
	if diff := cmp.Diff(want.cursors, subs); diff != "" {
		t.Fatalf("subscriptions: %s", diff)
	}
	compareCounts(t, m, want)
}

func compareList(t *rapid.T, name string, got []*eventspb.Stored, want []*modelMessage) {
	if len(got) != len(want) {
		t.Fatalf("%s holds %d messages, want %d", name, len(got), len(want))
	}
	for i, s := range got {
		x := want[i]
		if s.GetSeq() != x.seq || s.GetAttempt() != x.attempt || s.GetDueMs() != x.notBefore || s.GetReason() != x.reason {
			t.Fatalf("%s: %v, want %+v", name, s, x)
		}
		// Change records are compared in their stream.
		if x.msg.GetId() != "" && !proto.Equal(s.GetMessage(), x.msg) || s.GetMessage().GetKey() != x.msg.GetKey() {
			t.Fatalf("%s: message %v, want %v", name, s.GetMessage(), x.msg)
		}
	}
}

func compareRecord(t *rapid.T, got *eventspb.Record, want *modelRecord) {
	if got.GetPosition() != want.position {
		t.Fatalf("record at %d, want %d", got.GetPosition(), want.position)
	}
	if want.change == nil {
		if !proto.Equal(got.GetMessage(), want.msg) {
			t.Fatalf("record %v, want %v", got, want.msg)
		}
		return
	}
	c := &eventspb.Change{}
	if err := proto.Unmarshal(got.GetMessage().GetBody(), c); err != nil || !proto.Equal(c, want.change) {
		t.Fatalf("change %v, want %v (%v)", c, want.change, err)
	}
}

// compareCounts checks the stored counters against the model.
func compareCounts(t *rapid.T, m *Store, want *model) {
	info := must[*eventspb.InspectResponse](t)(m.Inspect("", want.now))
	if len(info.GetQueues()) != len(want.queues) || len(info.GetStreams()) != len(want.streams) {
		t.Fatalf("%v, want %d queues and %d streams", info, len(want.queues), len(want.streams))
	}
	delayed := map[string][]uint64{}
	for name, q := range want.queues {
		for _, x := range q.waiting {
			if x.notBefore > 0 && x.notBefore <= want.now {
				delayed[name] = append(delayed[name], x.seq)
			}
		}
	}
	got := map[string][]uint64{}
	for after := (DuePoint{}); ; {
		next := must[[]DuePoint](t)(m.Due(want.now, after, 1))
		if len(next) == 0 {
			break
		}
		after = next[0]
		got[after.Queue] = append(got[after.Queue], after.Seq)
	}
	for _, q := range info.GetQueues() {
		w := want.queues[q.GetQueue()]
		later := 0
		for _, x := range w.waiting {
			if x.notBefore > want.now {
				later++
			}
		}
		if int(q.GetDelayed()) != later || int(q.GetReady()) != len(w.waiting)-later || int(q.GetDead()) != len(w.dead) {
			t.Fatalf("%v, want %d, %d and %d", q, len(w.waiting)-later, later, len(w.dead))
		}
		if len(w.waiting)+len(w.dead) == 0 && q.GetBytes() != 0 {
			t.Fatalf("an empty queue holds %d bytes", q.GetBytes())
		}
		slices.Sort(got[q.GetQueue()])
	}
	if diff := cmp.Diff(delayed, got); diff != "" {
		t.Fatalf("due: %s", diff)
	}
}

// checkReplay verifies that crash recovery, a batched replay with a restart and
// duplicate entries, and a snapshot transfer all produce the same state.
func checkReplay(t *rapid.T, m *Store, log []Entry, path string) {
	left, err := os.ReadFile(m.path)
	if err != nil {
		t.Fatalf("read: %v", err)
	}
	want := dump(t, m)
	if err := os.WriteFile(path+"-crashed", left, 0o600); err != nil {
		t.Fatalf("write: %v", err)
	}
	crashed := reopen(t, path+"-crashed")
	defer func() { _ = crashed.Close() }()
	if _, err := crashed.Apply(log); err != nil {
		t.Fatalf("apply after a crash: %v", err)
	}
	if diff := cmp.Diff(want, dump(t, crashed)); diff != "" {
		t.Fatalf("applied after a crash: %s", diff)
	}
	other := reopen(t, path)
	half := len(log) / 2
	if _, err := other.Apply(log[:half]); err != nil {
		t.Fatalf("apply: %v", err)
	}
	if err := other.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	other = reopen(t, path)
	defer func() { _ = other.Close() }()
	if _, err := other.Apply(log); err != nil {
		t.Fatalf("apply: %v", err)
	}
	if diff := cmp.Diff(want, dump(t, other)); diff != "" {
		t.Fatalf("applied again: %s", diff)
	}
	var state bytes.Buffer
	if _, err := m.WriteTo(&state); err != nil {
		t.Fatalf("write: %v", err)
	}
	third := reopen(t, path+"-copied")
	defer func() { _ = third.Close() }()
	before, err := third.Snapshot()
	if err != nil {
		t.Fatalf("copy: %v", err)
	}
	// An open snapshot must not block Replace.
	defer func() {
		if n, err := before.WriteTo(io.Discard); n != before.Size() || err != nil || before.Close() != nil {
			t.Fatalf("copied %d bytes of the old state: %v", n, err)
		}
	}()
	if err := replace(third, m.Applied(), &state); err != nil {
		t.Fatalf("replace: %v", err)
	}
	if diff := cmp.Diff(want, dump(t, third)); diff != "" || third.Applied() != m.Applied() {
		t.Fatalf("copied: %s", diff)
	}
}

// checkCleanup finishes sweeping and compares the blobs. It then drops everything and
// checks that no keys remain.
func checkCleanup(t *rapid.T, m *Store, want *model) {
	index := m.Applied()
	apply := func(txn *eventspb.Txn) {
		index++
		txn.TimeUnixMs, txn.ClockMs = want.now, want.now
		if _, err := m.Apply([]Entry{{Index: index, Txns: []*eventspb.Txn{txn}}}); err != nil {
			t.Fatalf("apply: %v", err)
		}
	}
	sweep := func() {
		for {
			ms, ok, err := m.NextExpiry()
			if err != nil {
				t.Fatalf("next expiry: %v", err)
			}
			if !ok || ms > want.now {
				return
			}
			apply(&eventspb.Txn{})
		}
	}
	sweep()
	want.expire()
	var blobs []string
	for {
		page, _, err := m.Blobs(strings.Join(blobs[max(len(blobs)-1, 0):], ""), 2)
		if err != nil {
			t.Fatalf("blobs: %v", err)
		}
		if blobs = append(blobs, page...); len(page) == 0 {
			break
		}
	}
	if expected := want.blobs(); !slices.Equal(blobs, expected) {
		t.Fatalf("blobs %.8q, want %.8q", blobs, expected)
	}
	all := &eventspb.Txn{}
	for _, name := range someQueues {
		all.Drops = append(all.Drops, &eventspb.Drop{Queue: name})
	}
	for _, name := range someStreams {
		all.Drops = append(all.Drops, &eventspb.Drop{Stream: name})
	}
	for _, name := range someKeyspaces {
		all.Drops = append(all.Drops, &eventspb.Drop{Keyspace: name})
	}
	apply(all)
	want.now += 1 << 30
	sweep()
	left := dump(t, m)
	delete(left, fmt.Sprintf("meta/%x", stateKey))
	delete(left, fmt.Sprintf("meta/%x", sumKey))
	if len(left) > 0 {
		t.Fatalf("left behind: %q", slices.Sorted(maps.Keys(left)))
	}
}
