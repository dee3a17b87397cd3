package dispatch

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

// Process runs a batch that an engine outside the cluster holds, and returns each task's verdict
// in order. It returns once the dead letters and destination records are durable, and writes
// nothing if there are none. The caller may then acknowledge the done and the dead tasks, and must
// deliver the others again after their delay, counting an attempt for each retry. A task's age
// counts from its first delivery. No task runs while an earlier retried one is unfinished. A revoked task
// has a nil verdict. After an error, the caller must acknowledge nothing. Process is safe for
// concurrent use, and the caller bounds how many batches it holds.
func (d *Dispatcher) Process(ctx context.Context, w *events.Work) ([]*eventspb.Settle, error) {
	h := d.holdings.join(w.Queue)
	defer h.leave()
	b := d.newBatch(w, h, false)
	b.run(ctx)
	defer b.end()
	ctx, write := events.BeginWrite(ctx, b.rule.App)
	defer write.End()
	verdicts := make([]*eventspb.Settle, len(w.Tasks))
	at := 0
	settlements := b.settlements(ctx)
	// These writes settle no lease, so the broker checks them against the quota. They need no reservation.
	b.room.release()
	for _, c := range settlements { // one at a time, because together they may exceed a transaction
		for w.Tasks[at].GetLease() != c.settle.GetLease() {
			at++
		}
		err := d.record(ctx, w.Tasks[at].GetMessage(), c)
		if isRefusal(err) && len(c.appends)+len(c.puts) > 0 { // it will never be accepted
			c = settlement{revoked: c.revoked, settle: refusedFollowUp(c.settle, err)}
			err = d.record(ctx, w.Tasks[at].GetMessage(), c)
		}
		if err != nil {
			return nil, fmt.Errorf("store a dead letter or destination record: %w", err)
		}
		if c.moved != nil { // so that it is not delivered again behind an earlier event
			c.settle.Verdict = eventspb.Verdict_VERDICT_DEAD
		}
		verdicts[at] = c.settle
	}
	var counts verdictCounts
	for _, s := range verdicts {
		if s != nil {
			counts[s.GetVerdict()]++
		}
	}
	d.metrics.countSettled(w.Queue, &counts)
	return verdicts, nil
}

// record stores a settlement's writes, with m as a dead letter if that is the verdict. It retries while
// the quota or the disk is full, because giving up would repeat the finished calls of the whole batch.
func (d *Dispatcher) record(ctx context.Context, m *eventspb.Message, c settlement) error {
	if c.moved != nil { // no lease prevents a second write, so deduplicate it
		c.moved.Dedup = fmt.Sprintf("%.16x", sha256.Sum256([]byte(c.settle.GetLease().GetQueue()+" "+letterID(m, c.settle))))
	}
	for n := uint32(1); c.settle.GetVerdict() == eventspb.Verdict_VERDICT_DEAD; n++ {
		letter, err := DeadLetter(ctx, d.cfg.Blobs, m, c.settle)
		if err == nil {
			c.appends = append(c.appends, letter)
			break
		}
		if allLost([]settlement{c}) || !backoff.Sleep(ctx, brokerBackoff(n)) {
			return err
		}
	}
	c.settle = nil
	if len(c.appends)+len(c.puts) == 0 {
		return nil
	}
	ctx, release := withGrace(ctx)
	defer release()
	return d.commit(ctx, []settlement{c})
}

// The store refuses a dead letter whose ID or key exceeds maxLetterKey, or whose metadata is much larger
// than maxLetterMetadata.
const maxLetterKey, maxLetterMetadata = 4 << 10, 256 << 10

// DeadLetter returns the append that stores a message from outside the cluster among the dead
// letters of its lease's queue. A large payload goes to the blob store, and a key and attributes that
// do not fit are dropped.
func DeadLetter(ctx context.Context, blobs Blobs, m *eventspb.Message, dead *eventspb.Settle) (*eventspb.Append, error) {
	if len(m.GetBody()) > events.MaxInlineBody {
		digest, size, err := blobs.Put(ctx, bytes.NewReader(m.GetBody()))
		if err != nil {
			return nil, fmt.Errorf("store the payload of a dead letter: %w", err)
		}
		m = proto.CloneOf(m)
		m.Body = nil
		m.Blob = digest
		m.BlobBytes = size
	}
	if hasLargeMetadata(m) {
		m = &eventspb.Message{
			Id: fmt.Sprintf("%.200s", m.GetId()), TimeUnixMs: m.GetTimeUnixMs(), Body: m.GetBody(), Blob: m.GetBlob(), BlobBytes: m.GetBlobBytes(),
			Tombstone: m.GetTombstone(),
		}
		dead = proto.CloneOf(dead)
		dead.Reason += " (its key and attributes were too large to keep)"
	}
	return &eventspb.Append{
		Queue: dead.GetLease().GetQueue(), Message: events.Encode(m), Dedup: letterID(m, dead),
		DeadReason: cmp.Or(dead.GetReason(), "it was rejected"), Attempt: dead.GetLease().GetAttempt(),
	}, nil
}

func hasLargeMetadata(m *eventspb.Message) bool {
	return proto.Size(m)-len(m.GetBody()) > maxLetterMetadata || max(len(m.GetId()), len(m.GetKey())) > maxLetterKey
}

// letterID identifies a failed message within its source. Senders may repeat IDs.
func letterID(m *eventspb.Message, dead *eventspb.Settle) string {
	return fmt.Sprintf("%.200s@%d", m.GetId(), dead.GetLease().GetSeq())
}
