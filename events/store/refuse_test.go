package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestRefusedTransactionChangesNothing(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", maxKeyPart+1)
	stale, invalid := eventspb.RefusalCode_REFUSAL_CODE_LEASE, eventspb.RefusalCode_REFUSAL_CODE_INVALID
	condition := eventspb.RefusalCode_REFUSAL_CODE_CONDITION
	done := eventspb.Verdict_VERDICT_DONE
	for _, tc := range []struct {
		name string
		txn  *eventspb.Txn
		code eventspb.RefusalCode
	}{
		{"wrong attempt", &eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 2, done)}}, stale},
		{"no such message", &eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 9, 1, done)}}, stale},
		{"no such queue", &eventspb.Txn{Settles: []*eventspb.Settle{settle("other", 1, 1, done)}}, stale},
		{"same lease twice", &eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, done), settle("q", 1, 1, done)}}, stale},
		{"no verdict", &eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, 0)}}, invalid},
		{"item changed", &eventspb.Txn{Conditions: []*eventspb.Condition{
			{Keyspace: "s", Key: "k", Test: &eventspb.Condition_Revision{Revision: 7}},
		}}, condition},
		{"run already recorded", &eventspb.Txn{Conditions: []*eventspb.Condition{
			{Keyspace: "s", Key: "k", Test: &eventspb.Condition_Below{Below: []byte("v")}},
		}}, condition},
		{"queue that grew", &eventspb.Txn{Conditions: []*eventspb.Condition{
			{Keyspace: "q", Test: &eventspb.Condition_Newest{Newest: 1}},
		}}, condition},
		{"condition without a test", &eventspb.Txn{Conditions: []*eventspb.Condition{{Keyspace: "s", Key: "k"}}}, invalid},
		{"queue and stream", &eventspb.Txn{Appends: []*eventspb.Append{
			{Queue: "q", Stream: "s", Message: events.Encode(&eventspb.Message{Id: "x"})},
		}}, invalid},
		{"no target", &eventspb.Txn{Appends: []*eventspb.Append{{Message: events.Encode(&eventspb.Message{Id: "x"})}}}, invalid},
		{"no message", &eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q"}}}, invalid},
		{"long id", &eventspb.Txn{Appends: []*eventspb.Append{to("q", long)}}, invalid},
		{"long dedup of a transaction", &eventspb.Txn{Dedup: long}, invalid},
		{"dedup of more than appends", &eventspb.Txn{Dedup: "d", Drops: []*eventspb.Drop{{Queue: "q"}}}, invalid},
		{"long dedup", &eventspb.Txn{Appends: []*eventspb.Append{
			{Queue: "q", Message: events.Encode(&eventspb.Message{Id: "x"}), Dedup: long},
		}}, invalid},
		{"no digest", &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "s", Key: "k", Blobs: []string{"../../etc"}}}}, invalid},
		{"no key", &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "s"}}}, invalid},
		{"no keyspace", &eventspb.Txn{Deletes: []*eventspb.Delete{{Key: "k"}}}, invalid},
		{"no queue", &eventspb.Txn{Subscribes: []*eventspb.Subscribe{{Stream: "s"}}}, invalid},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			l := newFixture(t)
			l.do(&eventspb.Txn{
				Appends: []*eventspb.Append{to("q", "a")},
				Puts:    []*eventspb.Put{{Keyspace: "s", Key: "k", Value: []byte("v")}},
			})
			// Other transactions in the same entry must still apply.
			tc.txn.Appends = append(tc.txn.Appends, to("q", "refused"))
			if err := Admit(tc.txn); (err != nil) != (tc.code == invalid) {
				t.Errorf("the leader says %v", err)
			}
			if tc.code == invalid {
				return // it never reaches the log
			}
			res := l.apply(&eventspb.Txn{Appends: []*eventspb.Append{to("q", "b")}}, tc.txn, &eventspb.Txn{Appends: []*eventspb.Append{to("q", "c")}})
			if got := res[1].GetRefusal(); got.GetCode() != tc.code || got.GetMessage() == "" {
				t.Errorf("refusal %v", got)
			}
			got, err := l.Waiting("q", 0, 10)
			if err != nil || len(got) != 3 || got[2].GetMessage().GetId() != "c" {
				t.Errorf("waiting: %v, %v", got, err)
			}
		})
	}
}

func TestRefusedConditionShowsTheItem(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "s", Key: "k", Value: []byte("v")}}})
	res := l.apply(&eventspb.Txn{Conditions: []*eventspb.Condition{
		{Keyspace: "s", Key: "k", Test: &eventspb.Condition_Exists{Exists: true}},
		{Keyspace: "s", Key: "k", Test: &eventspb.Condition_Exists{Exists: false}},
	}})
	r := res[0].GetRefusal()
	if r.GetCondition() != 1 || string(r.GetItem().GetValue()) != "v" || r.GetItem().GetRevision() != 1 {
		t.Errorf("refusal %v", r)
	}
}

func TestEntryThatCannotBeReadHalts(t *testing.T) {
	t.Parallel()
	whole, err := Encode([]*eventspb.Txn{{TimeUnixMs: 7}})
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name string
		data []byte
		want error
	}{
		{"empty", nil, ErrUndecodable},
		{"truncated", whole[:len(whole)-1], ErrUndecodable},
		{"another format", append([]byte{entryFormat + 1}, whole[1:]...), ErrTooNew},
		// Field 99 of a transaction.
		{"unknown field in a put", []byte{entryFormat, 0x0a, 5, 0x1a, 3, 0x98, 0x06, 1}, ErrTooNew},
		{"unknown verdict", []byte{entryFormat, 0x0a, 4, 0x12, 2, 0x10, 99}, ErrTooNew},
		{"unknown field", append([]byte{entryFormat}, 0x0a, 3, 0x98, 0x06, 1), ErrTooNew},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			_, err := Decode(5, tc.data)
			halt, ok := errors.AsType[*HaltError](err)
			if !errors.Is(err, tc.want) || !ok || halt.Index != 5 {
				t.Fatalf("decode: %v", err)
			}
			l := newFixture(t)
			l.do(&eventspb.Txn{Appends: []*eventspb.Append{to("q", "a")}})
			l.Halt(err)
			if _, err := l.Apply([]Entry{{Index: 9}}); !errors.Is(err, tc.want) || l.Applied() != 1 {
				t.Errorf("after a halt: %v, applied %d", err, l.Applied())
			}
			if got, err := l.Find("", "a"); got == nil || err != nil {
				t.Errorf("cannot read a halted store: %v", err)
			}
		})
	}
}

func FuzzDecode(f *testing.F) {
	data, err := Encode([]*eventspb.Txn{
		{Appends: []*eventspb.Append{to("q", "a")}, TimeUnixMs: 5},
		{
			Settles:    []*eventspb.Settle{settle("q", 1, 1, eventspb.Verdict_VERDICT_DEAD)},
			Puts:       []*eventspb.Put{{Keyspace: "s", Key: "k", Emit: "t", TtlMs: 6}},
			Subscribes: []*eventspb.Subscribe{{Stream: "t", Queue: "q"}},
			Feeds:      []*eventspb.Feed{{Stream: "t", Queue: "q", To: 9, Accepted: []uint64{1}}},
			Trims:      []*eventspb.Trim{{Stream: "t", Before: 1 << 63}},
			Redrives:   []*eventspb.Redrive{{Queue: "q"}},
			Purges:     []*eventspb.Purge{{Queue: "q", Seqs: []uint64{1}}},
		},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Add([]byte{entryFormat})
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := Decode(1, data)
		if err != nil {
			if _, ok := errors.AsType[*HaltError](err); !ok {
				t.Fatalf("decode: %v", err)
			}
			return
		}
		// Every decodable entry is applied or refused without corrupting the file.
		m := reopen(t, t.TempDir()+"/state")
		defer func() { _ = m.Close() }()
		if _, err := m.Apply([]Entry{e}); err != nil {
			t.Fatalf("apply: %v", err)
		}
		if _, err := m.Apply([]Entry{{Index: 2, Txns: e.Txns}}); err != nil {
			t.Fatalf("apply again: %v", err)
		}
		if _, err := m.Inspect("", 1<<40); err != nil {
			t.Fatalf("inspect: %v", err)
		}
	})
}
