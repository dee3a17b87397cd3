package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// sessionTimeout is how long a dead node keeps its partitions. longSessionTimeout is Kafka's
	// default, for brokers that demand more.
	sessionTimeout, longSessionTimeout = 10 * time.Second, 45 * time.Second
	// revokeGrace is how long a call may delay a rebalance before it is cancelled.
	revokeGrace = 10 * time.Second
	// commitInterval bounds the finished work that a dead node's successor repeats.
	commitInterval = 250 * time.Millisecond
	// maxUncommitted is how long a partition goes on without a commit. Its work may be repeated.
	maxUncommitted = 2 * commitInterval
	// maxOutage is how long a node that has lost its partitions tries to commit, before it joins again.
	maxOutage = 2 * time.Minute
	// These bound a fetch before decompression. A broker exceeds them for a single large batch.
	maxFetch, maxPartitionFetch = 1 << 20, 128 << 10
	// maxInflated bounds one batch of records after decompression.
	maxInflated = 32 << 20
	// pollBudget is how much one poll decompresses before it leaves the rest for the next.
	pollBudget = 4 << 20
	// maxHeld is about how much the consumers of a connection hold together, in equal shares.
	maxHeld = 48 << 20
	// pauseAfter is how long a full partition may delay the next poll. Pausing it at once would
	// discard the fetch that is under way. It is also how long a resumed partition may wait for a fetch.
	pauseAfter = 250 * time.Millisecond
	// allCalls is the weight that a node's calls share. A semaphore cannot be resized, so
	// the weight of a call follows the limit.
	allCalls = 1 << 30
)

// consumer is this node's member of a feed's group. One goroutine polls, and one per partition calls the function.
type consumer struct {
	feed    *connector.Feed
	sink    connector.Sink
	session *session
	// identity is that of the topic, and share returns the consumer's part of maxHeld.
	identity string
	share    func() int
	explain  func(error) error
	problems problems
	kafka    *kgo.Client
	calls    *semaphore.Weighted
	// room signals that a partition is no longer full.
	room chan struct{}

	mu         sync.Mutex
	partitions map[int32]*partition // guarded by mu
	committed  time.Time            // of the last commit; guarded by mu
}

// Consume implements [connector.Client].
func (c *client) Consume(ctx context.Context, f *connector.Feed, sink connector.Sink) error {
	s, err := c.connect(ctx)
	if err != nil {
		return err
	}
	t, err := s.authorize(ctx, f)
	if err != nil {
		return c.explainTopic(f, err)
	}
	sink.Report("", nil)
	c.consumers.Add(1)
	defer c.consumers.Add(-1)
	g := &consumer{
		feed: f, sink: sink, session: s, identity: t.identity, problems: problems{report: sink.Report, until: map[string]time.Time{}},
		share: func() int { return maxHeld / int(c.consumers.Load()) }, explain: func(err error) error { return c.explainTopic(f, err) },
		calls: semaphore.NewWeighted(allCalls), room: make(chan struct{}, 1), partitions: map[int32]*partition{},
	}
	inflater := &inflater{Decompressor: s.OptValue(kgo.WithDecompressor).(kgo.Decompressor)}
	timeout := sessionTimeout
	if c.longSession.Load() {
		timeout = longSessionTimeout
	}
	alive, abort := context.WithCancel(kgo.PreCommitFnContext(context.WithoutCancel(ctx), stamp(t.identity)))
	defer abort()
	ctx, restart := context.WithCancelCause(ctx)
	defer restart(nil)
	g.mu.Lock()
	g.kafka, err = kgo.NewClient(append([]kgo.Opt{
		kgo.WithContext(alive), kgo.AutoCommitCallback(g.afterCommit),
		kgo.ConsumerGroup(t.group), kgo.ConsumeTopics(f.Remote), kgo.Balancers(limitedBalancer{kgo.CooperativeStickyBalancer(), g.maxMembers()}),
		kgo.SessionTimeout(timeout), kgo.HeartbeatInterval(time.Second), kgo.BlockRebalanceOnPoll(),
		kgo.AutoCommitMarks(), kgo.AutoCommitInterval(commitInterval), kgo.OnPartitionsRevoked(g.revoked),
		kgo.OnPartitionsLost(func(_ context.Context, cl *kgo.Client, ids map[string][]int32) {
			g.lost(kgo.PreCommitFnContext(ctx, stamp(t.identity)), cl, ids)
		}),
		// The client would skip to another offset without a word, so resume decides instead.
		kgo.AdjustFetchOffsetsFn(g.resume), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		// The offset must also pass the markers of transactions, or the lag would never reach 0.
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(maxFetch), kgo.FetchMaxPartitionBytes(maxPartitionFetch), kgo.WithDecompressor(inflater), kgo.FetchMaxWait(pauseAfter),
	}, s.options...)...)
	g.mu.Unlock()
	if err != nil {
		return fmt.Errorf("configure the Kafka consumer: %w", err)
	}
	sink.Report("", nil)
	var watching sync.WaitGroup
	watching.Go(func() { g.watch(ctx, restart) })
	for ctx.Err() == nil {
		fetches := g.kafka.PollFetches(ctx)
		fetches.EachPartition(func(p kgo.FetchTopicPartition) { g.add(ctx, p.Partition, p.Records) })
		inflater.left.Store(int64(min(g.share()-g.held(), pollBudget)))
		inflater.used.Store(0)
		g.kafka.AllowRebalance()
		fetches.EachError(func(_ string, id int32, err error) {
			if errors.Is(err, kerr.InvalidSessionTimeout) && !c.longSession.Swap(true) {
				restart(nil)
			} else if ctx.Err() == nil {
				g.failed(ctx, id, err, restart)
			}
		})
		g.awaitRoom(ctx)
	}
	watching.Wait()
	g.mu.Lock()
	running := slices.Collect(maps.Values(g.partitions))
	g.mu.Unlock()
	for _, p := range running {
		<-p.done
	}
	leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*retryTimeout)
	defer cancel()
	err = g.kafka.LeaveGroupContext(leaving) // commits, through revoked
	abort()                                  // or Close would wait for a rebalance or a silent broker
	g.kafka.Close()
	_, _, _ = g.compare(leaving) // a paused trigger's group may expire
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		err = cause
	}
	return c.explainTopic(f, err)
}

// failed handles the error of a partition or of the group. The client repeats most requests.
func (c *consumer) failed(ctx context.Context, id int32, err error, restart func(error)) {
	_, ofGroup := errors.AsType[*kgo.ErrGroupSession](err)
	loss, lost := errors.AsType[*kgo.ErrDataLoss](err)
	switch {
	case errors.Is(err, errNextPoll):
	case errors.Is(err, kerr.OffsetOutOfRange), errors.Is(err, errReplaced):
		restart(nil) // resume records what has happened
	case errors.Is(err, kerr.UnknownTopicID), errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.GroupAuthorizationFailed):
		restart(err) // the client would not notice a new topic or permission
	case lost:
		if err := c.incident(ctx, lostEnd(loss.Topic, id, loss.ConsumedTo)); err != nil {
			restart(err)
		}
	case ofGroup:
		c.problems.set(partGroup, c.explain(err), false)
	default:
		c.problems.set(partName(id), c.explain(err), errors.Is(err, kgo.ErrMaxDecompress))
	}
}

// held returns the bytes that wait in all partitions.
func (c *consumer) held() (bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.partitions {
		bytes += p.bytes
	}
	return bytes
}

var errNextPoll = errors.New("left for the next poll")

// inflater bounds a poll after decompression, when a small fetch may hold gigabytes. The client
// keeps the records before a refused batch, and fetches that batch again.
type inflater struct {
	kgo.Decompressor
	// left is what this poll may use. It always gets one batch.
	used, left atomic.Int64
}

// Decompress implements [kgo.Decompressor].
func (i *inflater) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if i.used.Load() > max(i.left.Load(), 0) {
		return nil, errNextPoll
	}
	out, err := i.Decompressor.Decompress(src, codec)
	i.used.Add(int64(len(out)))
	return out, err
}

func (c *consumer) afterCommit(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && refusalOf(resp) == nil {
		c.committed = time.Now()
	}
}

// add hands records to their partition, which runs until ctx is done or it is revoked.
func (c *consumer) add(ctx context.Context, id int32, records []*kgo.Record) {
	if len(records) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.partitions[id]
	if p == nil {
		p = c.start(ctx, id)
		c.partitions[id] = p
	}
	p.waiting = append(p.waiting, records...)
	for _, r := range records {
		p.bytes += sizeOf(r)
	}
	wake.Up(p.arrived)
}

// awaitRoom returns once every partition either has room or is paused.
func (c *consumer) awaitRoom(ctx context.Context) {
	timeout := time.After(pauseAfter)
	for late := false; ; {
		full := false
		c.mu.Lock()
		for _, p := range c.partitions {
			if !p.paused && p.fullLocked() {
				full = true
				if late {
					p.pauseLocked(true)
				}
			}
		}
		c.mu.Unlock()
		if !full || late {
			return
		}
		select {
		case <-c.room:
		case <-timeout:
			late = true
		case <-ctx.Done():
			return
		}
	}
}

// revoked lets the calls in process finish, and commits before another node takes over.
func (c *consumer) revoked(ctx context.Context, cl *kgo.Client, ids map[string][]int32) {
	c.stop(ids[c.feed.Remote], revokeGrace)
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout/2)
	defer cancel()
	if err := cl.CommitMarkedOffsets(ctx); err != nil {
		c.problems.set(partGroup, fmt.Errorf("some events run again, because their offsets were not committed: %w", c.explain(err)), false)
	}
}

// lost cancels the calls in process, because another node may already have their partitions.
// It then commits until Kafka answers. A restarted coordinator still knows this member, and
// accepts offsets that the client is about to forget.
func (c *consumer) lost(ctx context.Context, cl *kgo.Client, ids map[string][]int32) {
	c.stop(ids[c.feed.Remote], 0)
	for began, again := time.Now(), true; again && time.Since(began) < maxOutage; {
		attempt, cancel := context.WithTimeout(ctx, retryTimeout)
		err := cl.CommitMarkedOffsets(attempt)
		cancel()
		answer, answered := errors.AsType[*kerr.Error](err)
		retriable := !answered || answer.Retriable
		again = err != nil && retriable && backoff.Sleep(ctx, commitInterval)
	}
}

func (c *consumer) stop(ids []int32, grace time.Duration) {
	var stopping []*partition
	c.mu.Lock()
	for _, id := range ids {
		if p := c.partitions[id]; p != nil {
			delete(c.partitions, id)
			p.stop()
			c.problems.set(partName(id), nil, false)
			p.pauseLocked(false) // the client would remember it
			defer time.AfterFunc(grace, p.revoke).Stop()
			stopping = append(stopping, p)
		}
	}
	c.mu.Unlock()
	for _, p := range stopping {
		<-p.done
	}
}

// maxMembers returns how many nodes can each have a batch in process within maxConcurrency.
func (c *consumer) maxMembers() int {
	t := c.feed.Trigger
	return int(max(cmp.Or(t.GetMaxConcurrency(), allCalls)/max(t.GetBatch(), 1), 1))
}

// limitedBalancer gives partitions to a limited number of members. The others stand by.
type limitedBalancer struct {
	kgo.GroupBalancer
	members int
}

// MemberBalancer prefers the members that have partitions, so that none has two owners.
func (b limitedBalancer) MemberBalancer(all []kmsg.JoinGroupResponseMember) (kgo.GroupMemberBalancer, map[string]struct{}, error) {
	for len(all) > b.members {
		idle := slices.IndexFunc(all, func(m kmsg.JoinGroupResponseMember) bool {
			var metadata kmsg.ConsumerMemberMetadata
			return metadata.ReadFrom(m.ProtocolMetadata) != nil ||
				!slices.ContainsFunc(metadata.OwnedPartitions, func(o kmsg.ConsumerMemberMetadataOwnedPartition) bool { return len(o.Partitions) > 0 })
		})
		all = slices.Concat(all[:max(idle, 0)], all[max(idle, 0)+1:])
	}
	return b.GroupBalancer.MemberBalancer(all)
}

// ParseSyncAssignment accepts the empty assignment that a member on standby gets.
func (b limitedBalancer) ParseSyncAssignment(assignment []byte) (map[string][]int32, error) {
	if len(assignment) == 0 {
		return map[string][]int32{}, nil
	}
	return b.GroupBalancer.ParseSyncAssignment(assignment)
}
