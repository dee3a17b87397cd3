package kafka

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// readAhead is how many bytes a partition holds before it is full, unless a batch needs more.
	readAhead = 256 << 10
	// These are about the memory of an empty record, and of an empty header with its copies in a message.
	recordOverhead, headerOverhead = 200, 160
	// These bound the delay after a dead letter could not be stored.
	minStoreBackoff, maxStoreBackoff = time.Second, 30 * time.Second
)

// partition processes the records of one partition in order.
type partition struct {
	*consumer
	id, batch int32
	// stop ends the goroutine after the call in process, and revoke cancels that call.
	stop, revoke  context.CancelFunc
	revocation    context.Context
	arrived, done chan struct{}
	// marked is when the oldest work that awaits a commit finished, if it is after consumer.committed.
	marked time.Time

	// These are guarded by consumer.mu.
	waiting []*kgo.Record
	bytes   int // of waiting
	paused  bool
}

// start starts a partition's goroutine, which closes done when it ends.
func (c *consumer) start(ctx context.Context, id int32) *partition {
	p := &partition{consumer: c, id: id, batch: int32(max(c.feed.Trigger.GetBatch(), 1)), arrived: make(chan struct{}, 1), done: make(chan struct{})}
	if limit := c.feed.Trigger.GetMaxConcurrency(); limit > 0 {
		p.batch = min(p.batch, int32(limit))
	}
	p.revocation, p.revoke = context.WithCancel(context.WithoutCancel(ctx))
	ctx, p.stop = context.WithCancel(ctx)
	go func() {
		defer close(p.done)
		for records := p.take(ctx); records != nil && p.process(ctx, records); {
			p.awaitCommit(ctx)
			records = p.take(ctx)
		}
	}()
	return p
}

// awaitCommit follows a batch. It waits while commits fail, because the group will probably
// resume from the last one, and repeat all that this node has finished since.
func (p *partition) awaitCommit(ctx context.Context) {
	committed := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return !p.marked.After(p.committed)
	}
	finished := time.Now()
	for !committed() {
		if time.Since(p.marked) < maxUncommitted {
			return
		} else if len(p.kafka.MarkedOffsets()) == 0 || !backoff.Sleep(ctx, commitInterval/10) {
			break
		}
	}
	p.marked = finished
}

func sizeOf(r *kgo.Record) int {
	n := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += headerOverhead + len(h.Key) + len(h.Value)
	}
	return n
}

// limitLocked returns the bytes that end a batch early. A partition holds one in process, and one that waits.
func (p *partition) limitLocked() int {
	return min(p.share()/max(len(p.partitions), 1)/2, connector.MaxBatchBytes)
}

func (p *partition) hasBatchLocked() bool {
	return len(p.waiting) >= int(p.batch) || p.bytes >= p.limitLocked()
}

func (p *partition) fullLocked() bool {
	return p.bytes >= min(readAhead, p.limitLocked()) && p.hasBatchLocked()
}

// pauseLocked stops or resumes fetching. The client's methods do not block.
func (p *partition) pauseLocked(pause bool) {
	p.paused = pause
	if pause {
		p.kafka.PauseFetchPartitions(map[string][]int32{p.feed.Remote: {p.id}})
	} else {
		p.kafka.ResumeFetchPartitions(map[string][]int32{p.feed.Remote: {p.id}})
	}
}

// take waits for a full batch, or for the window to end. It returns nil once ctx is done.
func (p *partition) take(ctx context.Context) []*kgo.Record {
	window := time.Duration(p.feed.Trigger.GetWindowMs()) * time.Millisecond
	var closes <-chan time.Time
	for closed := window == 0; ctx.Err() == nil; {
		p.mu.Lock()
		some := len(p.waiting) > 0
		if some && (closed || p.hasBatchLocked()) {
			defer p.mu.Unlock()
			return p.takeLocked()
		}
		p.mu.Unlock()
		if some && closes == nil {
			closes = time.After(window)
		}
		select {
		case <-p.arrived:
		case <-closes:
			closed = true
		case <-ctx.Done():
		}
	}
	return nil
}

func (p *partition) takeLocked() []*kgo.Record {
	n := 0
	bytes := 0
	limit := p.limitLocked()
	for ; n < min(len(p.waiting), int(p.batch)) && (n == 0 || bytes+sizeOf(p.waiting[n]) <= limit); n++ {
		bytes += sizeOf(p.waiting[n])
	}
	records := slices.Clone(p.waiting[:n])
	clear(p.waiting[:n])
	p.waiting = p.waiting[n:]
	p.bytes = p.bytes - bytes
	if !p.fullLocked() {
		if p.paused {
			p.pauseLocked(false)
		}
		wake.Up(p.room)
	}
	return records
}

// process delivers a batch until each record is done or dead, and reports whether it got that far.
// After a failure, it delivers the failed record again and all that follow it.
func (p *partition) process(ctx context.Context, records []*kgo.Record) bool {
	tasks := p.tasksOf(records)
	last := records[len(records)-1]
	for began, failures := time.Now(), 0; len(tasks) > 0; {
		verdicts, err := p.call(ctx, tasks, time.Since(began))
		var delay time.Duration
		if err == nil {
			tasks, delay = unfinished(tasks, verdicts)
			if failures > 0 {
				p.problems.set(partName(p.id), nil, false)
			}
		} else if ctx.Err() == nil {
			p.problems.set(partName(p.id), fmt.Errorf("it waits for a batch: %w", err), true)
			for _, t := range tasks { // so that the function is not called forever
				t.Lease.Attempt++
			}
			delay = backoff.Exponential(minStoreBackoff, maxStoreBackoff, failures)
			failures = failures + 1
		}
		if len(tasks) > 0 {
			p.mark(kgo.EpochOffset{Epoch: records[0].LeaderEpoch, Offset: int64(tasks[0].GetLease().GetSeq()) - 1})
			if !backoff.Sleep(ctx, delay) || ctx.Err() != nil {
				return false
			}
		}
	}
	p.mark(kgo.EpochOffset{Epoch: last.LeaderEpoch, Offset: last.Offset + 1})
	return true
}

func (p *partition) tasksOf(records []*kgo.Record) []*events.Task {
	all := make([]parts, len(records))
	tasks := make([]*events.Task, 0, len(records))
	for i, r := range records {
		if one := &all[i]; !r.Attrs.IsControl() {
			one.lease.Queue = p.feed.StoredName()
			one.lease.Seq = uint64(r.Offset) + 1
			one.lease.Attempt = 1
			one.delivery.Message = one.messageOf(p.feed, p.identity, r)
			one.delivery.Lease = &one.lease
			one.task = events.Task{Delivery: &one.delivery, Revoked: p.revocation}
			tasks = append(tasks, &one.task)
		}
	}
	return tasks
}

// call processes tasks within this node's share of the trigger's limit. Their age counts from
// the first attempt, so that a long backlog does not end as dead letters.
func (p *partition) call(ctx context.Context, tasks []*events.Task, age time.Duration) ([]*eventspb.Settle, error) {
	policy := p.sink.Policy()
	weight := allCalls / int64(max(policy.MaxInFlight/int(p.batch)/min(policy.Nodes, p.maxMembers()), 1))
	if err := p.calls.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	defer p.calls.Release(weight)
	for _, t := range tasks {
		t.AgeMs = age.Milliseconds()
	}
	return p.sink.Process(&events.Work{Queue: p.feed.StoredName(), Tasks: tasks})
}

// unfinished returns the tasks to deliver again, and the delay before that.
func unfinished(tasks []*events.Task, verdicts []*eventspb.Settle) (rest []*events.Task, delay time.Duration) {
	for i, t := range tasks {
		v := verdicts[i]
		if v.GetVerdict() == eventspb.Verdict_VERDICT_DEAD || v.GetVerdict() == eventspb.Verdict_VERDICT_DONE && rest == nil {
			continue
		}
		if v.GetVerdict() == eventspb.Verdict_VERDICT_RETRY {
			t.Lease.Attempt++
		}
		if v.GetReason() != "" {
			t.LastReason = v.GetReason()
		}
		if v.GetFailedOn() != "" {
			t.FailedOn = v.GetFailedOn()
		}
		rest = append(rest, t)
		delay = max(delay, time.Duration(v.GetDelayMs())*time.Millisecond)
	}
	return rest, delay
}

// mark lets the client commit the offset of the next record to process.
func (p *partition) mark(next kgo.EpochOffset) {
	p.kafka.MarkCommitOffsets(map[string]map[int32]kgo.EpochOffset{p.feed.Remote: {p.id: next}})
}
