package durable

import (
	"encoding/json"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// running returns an execution whose invocation has made one checkpoint.
func running(t testing.TB) snapshot {
	c, err := decide(snapshot{head: &durablepb.Execution{TimeoutMs: 100_000}}, 1000, 1<<20, func(c *change) error {
		c.create(nil)
		return errors.Join(c.begin(&eventspb.Lease{Seq: 5, Attempt: 2}, "first", "secret"),
			apply(batch("", `done STEP SUCCEED`, `open STEP START "Name":"a"`, `later STEP RETRY "StepOptions":{"NextAttemptDelaySeconds":9}`, wait("w", 5)))(c))
	})
	if err != nil {
		t.Fatal(err)
	}
	return c.snapshot
}

// apply makes a checkpoint with the current token.
func apply(q *Checkpoint) rule {
	return func(c *change) error {
		if err := q.validate(); err != nil {
			return err
		}
		q.CheckpointToken = token(c.head.Invocation, c.head.Invocation.Checkpoints)
		_, err := c.checkpoint(q, func(*durablepb.Execution, string) (*durablepb.Target, *Failure) {
			return &durablepb.Target{}, &Failure{}
		})
		return err
	}
}

func TestInvalidBatchesAreRefused(t *testing.T) {
	t.Parallel()
	for name, updates := range map[string][]string{
		"a step ends twice":        {`done STEP FAIL`},
		"an ended step starts":     {`done STEP START`},
		"a retry comes early":      {`later STEP START`},
		"the type changes":         {`open CONTEXT SUCCEED`},
		"the name changes":         {`open STEP SUCCEED "Name":"b"`},
		"the parent is a step":     {`x STEP START "ParentId":"open"`},
		"the parent comes later":   {`x STEP START "ParentId":"p"`, `p CONTEXT START`},
		"two starts":               {`x STEP START`, `x STEP START`},
		"a wait starts again":      {wait("w", 1)},
		"a wait has no time":       {wait("x", 0)},
		"the function ends a wait": {`w WAIT SUCCEED`},
		"an unknown wait":          {`x WAIT CANCEL`},
		"an update after the end":  {`e EXECUTION SUCCEED`, `x STEP START`},
		"a success with an error":  {`x STEP SUCCEED "Error":{}`},
		"a slash in an ID":         {`a/b STEP START`},
	} {
		if _, err := decide(running(t), 2000, 1<<20, apply(batch("", updates...))); !errors.Is(err, errdefs.ErrInvalid) || errors.Is(err, ErrToken) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestOnlyTheNewestInvocationCounts(t *testing.T) {
	t.Parallel()
	before, lease := running(t), &eventspb.Lease{Seq: 5, Attempt: 2}
	after, err := decide(before, 2000, 1<<20, func(c *change) error { return c.begin(&eventspb.Lease{Seq: 5, Attempt: 3}, "second", "other") })
	if err != nil || len(after.entries) != 1 || after.entries[0].RequestId != "first" || after.entries[0].Error == nil {
		t.Fatalf("the lost invocation was not recorded: %v, %v", after, err)
	}
	for name, old := range map[string]rule{
		"begin":    func(c *change) error { return c.begin(lease, "first", "secret") },
		"complete": func(c *change) error { return c.complete(lease, "first", output{Status: Failed}, nil) },
		"checkpoint": func(c *change) error {
			_, err := c.checkpoint(batch(token(before.head.Invocation, 0)), nil)
			return err
		},
	} {
		if _, err := decide(after.snapshot, 3000, 1<<20, old); !errors.Is(err, errSuperseded) && !errors.Is(err, ErrToken) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestEventsKeepTheirDatesAfterAnOutage(t *testing.T) {
	t.Parallel()
	c, err := decide(running(t), 1e9, 1<<20, func(*change) error { return nil })
	if err != nil || c.entries[0].Event != "WaitSucceeded" || c.entries[0].TimeMs != 6000 || c.head.Status != TimedOut || c.head.EndMs != 101_000 {
		t.Errorf("got %v, %v", c, err)
	}
}

// FuzzCheckpoint checks that no batch changes its input, and that its stored form folds to its result.
func FuzzCheckpoint(f *testing.F) {
	for _, updates := range [][]string{{`p CONTEXT START`, `x STEP START "ParentId":"p"`, `x STEP FAIL`, `open STEP SUCCEED`}, {chained("i", "f"), `c CALLBACK START`, `e EXECUTION FAIL`}} {
		seed, _ := json.Marshal(batch("", updates...))
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = ParseARN(string(data))
		_, _ = ParseCallback(string(data))
		var q Checkpoint
		_ = json.Unmarshal(data, &q)
		same := func(a, b snapshot) {
			for i, op := range a.operations {
				if len(a.operations) != len(b.operations) || !proto.Equal(a.head, b.head) || !proto.Equal(op, b.operations[i]) {
					t.Fatalf("%v differs from %v", a, b)
				}
			}
		}
		before := running(t)
		c, err := decide(before, 20_000, 1<<20, apply(&q))
		if same(before, running(t)); err != nil {
			return
		}
		txn, err := c.txn(nil)
		folded := newFold(before, c.head)
		if err := errors.Join(err, folded.add(&eventspb.Item{Value: txn.Puts[0].Value})); err != nil {
			t.Fatal(err)
		}
		same(c.snapshot, folded.snapshot)
	})
}
