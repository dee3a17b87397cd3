package dispatch

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Process runs a batch that an engine outside the cluster holds, and returns each task's verdict
// in order. It returns once the dead letters and destination records are durable, and writes
// nothing if there are none. The caller may then acknowledge the done and the dead tasks, and must
// deliver the others again after their delay, counting an attempt for each retry. A revoked task
// has a nil verdict. After an error, the caller must acknowledge nothing. Process is safe for
// concurrent use, and the caller bounds how many batches it holds.
func (d *Dispatcher) Process(ctx context.Context, w *events.Work) ([]*eventspb.Settle, error) {
	j := d.runJob(ctx, w)
	ctx, write := events.BeginWrite(ctx, j.rule.App)
	defer write.End()
	verdicts, at := make([]*eventspb.Settle, len(w.Tasks)), 0
	var writes []settlement
	for _, c := range j.settlements(ctx) {
		for w.Tasks[at].GetLease() != c.settle.GetLease() {
			at++
		}
		if verdicts[at] = c.settle; c.settle.GetVerdict() == eventspb.Verdict_VERDICT_DEAD {
			letter, err := DeadLetter(ctx, d.cfg.Blobs, w.Tasks[at].GetMessage(), c.settle)
			if err != nil {
				return nil, err
			}
			c.appends = append(c.appends, letter)
		}
		if c.settle = nil; len(c.appends)+len(c.puts) > 0 {
			writes = append(writes, c)
		}
	}
	for _, c := range writes { // one at a time, because together they may exceed a transaction
		if err := d.commit(ctx, []settlement{c}); err != nil {
			return nil, fmt.Errorf("store a dead letter or destination record: %w", err)
		}
	}
	counts := map[eventspb.Verdict]float64{}
	for _, s := range verdicts {
		if s != nil {
			counts[s.GetVerdict()]++
		}
	}
	for verdict, n := range counts {
		d.metrics.settled.WithLabelValues(w.Queue, verdictName(verdict)).Add(n)
	}
	return verdicts, nil
}

// DeadLetter returns the append that stores a message from outside the cluster among the dead
// letters of its lease's queue. A large payload goes to the blob store.
func DeadLetter(ctx context.Context, blobs Blobs, m *eventspb.Message, dead *eventspb.Settle) (*eventspb.Append, error) {
	if len(m.GetBody()) > events.MaxInlineBody {
		digest, size, err := blobs.Put(ctx, bytes.NewReader(m.GetBody()))
		if err != nil {
			return nil, fmt.Errorf("store the payload of a dead letter: %w", err)
		}
		m = proto.CloneOf(m)
		m.Body, m.Blob, m.BlobBytes = nil, digest, size
	}
	return &eventspb.Append{
		Queue: dead.GetLease().GetQueue(), Message: events.Encode(m), Dedup: fmt.Sprintf("%.200s@%d", m.GetId(), dead.GetLease().GetSeq()), // senders may repeat IDs
		DeadReason: cmp.Or(dead.GetReason(), "it was rejected"), Attempt: dead.GetLease().GetAttempt(),
	}, nil
}
