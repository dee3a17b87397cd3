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

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// sessionTimeout is how long a dead node keeps its partitions.
	sessionTimeout = 10 * time.Second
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
	maxInflated = 64 << 20
	// pollBudget is how much one poll decompresses before it leaves the rest for the next.
	pollBudget = 16 << 20
	// pauseAfter is how long a full partition may delay the next poll. Pausing it at once would
	// discard the fetch that is under way. It is also how long a resumed partition may wait for a fetch.
	pauseAfter = 250 * time.Millisecond
	// allCalls is the weight that a node's calls share. A semaphore cannot be resized, so
	// the weight of a call follows the limit.
	allCalls = 1 << 30
)

// consumer is this node's member of a feed's group. One goroutine polls, and one per partition calls the function.
type consumer struct {
	feed  *connector.Feed
	sink  connector.Sink
	kafka *kgo.Client
	calls *semaphore.Weighted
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
	if err := s.commitStart(ctx, f); err != nil {
		return c.explainTopic(f, err)
	}
	g := &consumer{feed: f, sink: sink, calls: semaphore.NewWeighted(allCalls), room: make(chan struct{}, 1), partitions: map[int32]*partition{}}
	inflater := &inflater{Decompressor: s.OptValue(kgo.WithDecompressor).(kgo.Decompressor)}
	alive, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	ctx, restart := context.WithCancelCause(ctx)
	defer restart(nil)
	g.kafka, err = kgo.NewClient(append([]kgo.Opt{
		kgo.WithContext(alive), kgo.AutoCommitCallback(g.afterCommit),
		kgo.ConsumerGroup(f.Group), kgo.ConsumeTopics(f.Remote), kgo.Balancers(limitedBalancer{kgo.CooperativeStickyBalancer(), g.maxMembers()}),
		kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(time.Second), kgo.BlockRebalanceOnPoll(),
		kgo.AutoCommitMarks(), kgo.AutoCommitInterval(commitInterval), kgo.OnPartitionsRevoked(g.revoked),
		kgo.OnPartitionsLost(func(_ context.Context, cl *kgo.Client, ids map[string][]int32) { g.lost(ctx, cl, ids) }),
		// The offset must also pass the markers of transactions, or the lag would never reach 0.
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(maxFetch), kgo.FetchMaxPartitionBytes(maxPartitionFetch), kgo.WithDecompressor(inflater), kgo.FetchMaxWait(pauseAfter),
	}, s.options...)...)
	if err != nil {
		return fmt.Errorf("configure the Kafka consumer: %w", err)
	}
	sink.Report("", nil)
	var logged time.Time
	for ctx.Err() == nil {
		fetches := g.kafka.PollFetches(ctx)
		inflater.used.Store(0)
		fetches.EachPartition(func(p kgo.FetchTopicPartition) { g.add(ctx, p.Partition, p.Records) })
		g.kafka.AllowRebalance()
		fetches.EachError(func(_ string, _ int32, err error) {
			switch {
			case ctx.Err() != nil, errors.Is(err, errNextPoll):
			case errors.Is(err, kerr.UnknownTopicID), errors.Is(err, kerr.TopicAuthorizationFailed):
				restart(c.explainTopic(f, err)) // the client would not notice a new topic or permission
			case errors.Is(err, kgo.ErrMaxDecompress), time.Since(logged) > time.Minute: // the client repeats the others
				logged = time.Now()
				sink.Logger.Warn().Err(c.explainTopic(f, err)).Msg("cannot consume from Kafka")
			}
		})
		g.awaitRoom(ctx)
	}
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
	return cmp.Or(err, context.Cause(ctx))
}

var errNextPoll = errors.New("left for the next poll")

// inflater bounds a poll after decompression, when a small fetch may hold gigabytes. The client
// keeps the records before a refused batch, and fetches that batch again.
type inflater struct {
	kgo.Decompressor
	used atomic.Int64
}

// Decompress implements [kgo.Decompressor].
func (i *inflater) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if i.used.Load() >= pollBudget {
		return nil, errNextPoll
	}
	out, err := i.Decompressor.Decompress(src, codec)
	i.used.Add(int64(len(out)))
	return out, err
}

func (c *consumer) afterCommit(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.committed = time.Now()
	}
}

// commitStart gives a fresh group its offsets before it has members. A partition without an
// offset was therefore added later, and the client reads it from its beginning.
func (s *session) commitStart(ctx context.Context, f *connector.Feed) error {
	next, _, fresh, err := s.positions(ctx, f)
	if err != nil || !fresh {
		return err
	}
	committed, err := kadm.NewClient(s.Client).CommitOffsets(ctx, f.Group, next)
	if err = cmp.Or(err, committed.Error()); errors.Is(err, kerr.UnknownMemberID) {
		return nil // another node has done so, and has joined
	}
	return err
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
				if full = true; late {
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
		c.sink.Logger.Warn().Err(err).Msg("cannot commit offsets; some events will run again")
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
		again = err != nil && (!answered || answer.Retriable) && backoff.Sleep(ctx, commitInterval)
	}
}

func (c *consumer) stop(ids []int32, grace time.Duration) {
	var stopping []*partition
	c.mu.Lock()
	for _, id := range ids {
		if p := c.partitions[id]; p != nil {
			delete(c.partitions, id)
			p.stop()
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
