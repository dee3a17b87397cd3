package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// maxMissedHeartbeats is how many heartbeats a source may miss, or send without naming
// a leader, before another source is tried.
const maxMissedHeartbeats = 3

// checkRemovedAfter is the number of consecutive failures after which this node checks
// whether it was removed.
const checkRemovedAfter = 4

// follow keeps the state up to date while this node is an observer or has lost contact
// with Raft. It runs until ctx is done.
func (c *Cluster) follow(ctx context.Context) error {
	delay := backoff.New(c.cfg.Timings.Retry, c.cfg.Timings.RetryMax)
	var last state.NodeID
	failures := 0
	for {
		if !c.needsFeed() {
			c.feedLeader.Store(nil)
			delay.Reset()
			failures = 0
			if !backoff.Sleep(ctx, c.cfg.Timings.Idle/4) {
				return nil
			}
			continue
		}
		last = c.pickSource(last)
		err := errNoSource
		if last != "" {
			start := time.Now()
			err = c.followFrom(ctx, last)
			if time.Since(start) > c.cfg.Timings.Idle {
				delay.Reset()
				failures = 0
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			c.log.Debug().Err(err).Str("peer", string(last)).Msg("feed interrupted")
			// Nodes that a recovery has removed can go on following each other.
			failures++
			if failures%checkRemovedAfter == 0 || errors.Is(err, ErrNoLeader) {
				if err := c.checkRemoved(ctx); err != nil {
					return fmt.Errorf("follow: %w", err)
				}
			}
		}
		if !delay.Wait(ctx) {
			return nil
		}
	}
}

// needsFeed reports whether this node gets no updates from Raft: it is not a Raft
// member, is a stuck one, or has not heard from a leader for an election timeout.
func (c *Cluster) needsFeed() bool {
	if c.group.IsLeader() {
		return false
	}
	leader, _ := c.group.Leader()
	stuck := c.group.Stuck() != nil && c.fsm.Halted() == nil
	return leader == "" || stuck || c.group.RoleOf(raftgroup.NodeID(c.id.ID)) == raftgroup.Observer
}

// pickSource returns a node to follow, other than last if possible. It prefers a live voter that
// does not lead, since the leader is the busiest.
func (c *Cluster) pickSource(last state.NodeID) state.NodeID {
	view := c.View()
	leader := c.Leader()
	var followers, leading, silent, rest []state.NodeID
	for _, m := range view.PermanentMembers() {
		switch {
		case m.ID == c.id.ID || m.ID == last:
		case m.Role != clusterpb.Role_ROLE_VOTER:
			rest = append(rest, m.ID)
		case !c.seenAlive(m.ID):
			silent = append(silent, m.ID)
		case m.ID == leader:
			leading = append(leading, m.ID)
		default:
			followers = append(followers, m.ID)
		}
	}
	for _, p := range c.dir.peers() { // the local state may be empty or very old
		if p.ID != c.id.ID && p.ID != last && view.Member(p.ID) == nil {
			rest = append(rest, p.ID)
		}
	}
	if last == "" && view.MemberCount() == 0 && len(rest) > 0 {
		return rest[0] // a join lists the voters first
	}
	order := [][]state.NodeID{followers, leading, silent, rest}
	if last != "" && rand.IntN(3) == 0 { // the voters may have been replaced
		order = [][]state.NodeID{rest, followers, leading, silent}
	}
	for _, nodes := range order {
		if len(nodes) > 0 {
			return nodes[rand.IntN(len(nodes))]
		}
	}
	return last
}

// seenAlive reports whether gossip considers node alive.
func (c *Cluster) seenAlive(node state.NodeID) bool {
	p, ok := c.gossip.Peer(node)
	return ok && p.Alive
}

// followFrom follows one source until it fails, times out or is no longer needed.
func (c *Cluster) followFrom(ctx context.Context, source state.NodeID) error {
	conn, err := c.conns.get(source)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := maxMissedHeartbeats * c.cfg.Timings.Idle
	watchdog := time.AfterFunc(limit, func() { cancel(fmt.Errorf("source %s stopped sending: %w", source, ErrUnreachable)) })
	defer watchdog.Stop()
	// While a request waits for a committed command, a silent source is probably frozen.
	var awaited atomic.Bool
	c.feedAwaited.Store(new(func() {
		if !awaited.Swap(true) {
			watchdog.Reset(2*c.cfg.Timings.Raft.Heartbeat + c.mux.Slack(peernet.NodeID(source)))
		}
	}))
	defer c.feedAwaited.Store(nil)

	client := clusterpb.NewControlServiceClient(conn)
	if err := c.checkSource(ctx, source, client); err != nil {
		return err
	}
	position, _ := c.fsm.Position()
	stream, err := client.Follow(ctx, &clusterpb.FollowRequest{
		After: uint64(position), Epoch: *c.epoch.Load(),
	})
	if err != nil {
		return fromStatus(err)
	}
	in := &feedReader{c: c}
	defer in.close()
	leaderless := 0
	for {
		step, err := stream.Recv()
		if err != nil {
			return errors.Join(context.Cause(ctx), fromStatus(err))
		}
		watchdog.Reset(limit)
		if err := in.take(step); err != nil {
			return err
		}
		watchdog.Reset(limit) // a request may have begun to wait for this very step
		awaited.Store(false)
		leaderless++
		if step.GetLeader() != "" || step.GetSnapshot() != nil {
			leaderless = 0
		}
		if leaderless >= maxMissedHeartbeats {
			return fmt.Errorf("source %s has no leader: %w", source, ErrNoLeader)
		}
		idle := step.GetSnapshot() == nil && step.GetEntries() == nil
		if !c.needsFeed() || idle && !c.HasRole(source, query.Voter) {
			return nil // the source of an idle feed must still be a voter, or prove itself again
		}
	}
}

// feedReader applies feed messages to the state.
type feedReader struct {
	c *Cluster
	// snapshot buffers incoming chunks on disk, so that the state is not held in memory
	// twice.
	snapshot *os.File
}

func (in *feedReader) take(step *clusterpb.FollowResponse) error {
	if chunk := step.GetSnapshot(); chunk != nil {
		return in.takeChunk(step, chunk)
	}
	in.c.setFeedLeader(step.GetLeader())
	if step.GetEpoch() != *in.c.epoch.Load() {
		return fmt.Errorf("feed of epoch %s without a snapshot: %w", step.GetEpoch(), ErrTryAnother)
	}
	for _, e := range step.GetEntries() {
		response, ok := in.c.fsm.Apply(raftgroup.Index(e.GetIndex()), e.GetData()).(applied)
		if ok && response.err != nil && !errors.Is(response.err, state.ErrIndex) {
			return fmt.Errorf("follow: %w: %w", ErrTooNew, response.err)
		}
	}
	in.c.fsm.skipTo(state.Index(step.GetIndex()))
	return nil
}

func (in *feedReader) takeChunk(step *clusterpb.FollowResponse, chunk *clusterpb.SnapshotChunk) error {
	if in.snapshot == nil {
		f, err := os.CreateTemp(in.c.dir.file(copyDir), "feed-*")
		if err != nil {
			return fmt.Errorf("receive snapshot: %w", err)
		}
		in.snapshot = f
	}
	if _, err := in.snapshot.Write(chunk.GetData()); err != nil {
		return fmt.Errorf("receive snapshot: %w", err)
	}
	if !chunk.GetLast() {
		return nil
	}
	defer in.close()
	if _, err := in.snapshot.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("receive snapshot: %w", err)
	}
	return in.c.adopt(state.Index(step.GetIndex()), step.GetEpoch(), in.snapshot)
}

// adopt installs a snapshot from the feed. Within an epoch the state never moves
// backward, but a snapshot from another epoch always replaces it.
func (c *Cluster) adopt(index state.Index, epoch string, snapshot io.Reader) error {
	same := epoch == *c.epoch.Load()
	if position, _ := c.fsm.Position(); same && index <= position {
		return nil
	}
	if err := c.fsm.replace(index, snapshot); err != nil {
		return err
	}
	if !same {
		// Write the epoch last. A crash in between only causes another download.
		if err := c.dir.setEpoch(epoch); err != nil {
			return err
		}
		c.epoch.Store(&epoch)
		c.log.Info().Uint64("index", uint64(index)).Msg("adopted state from a new epoch")
	}
	return nil
}

// close deletes the buffered snapshot, complete or not.
func (in *feedReader) close() {
	if in.snapshot != nil {
		_ = in.snapshot.Close()
		_ = os.Remove(in.snapshot.Name())
		in.snapshot = nil
	}
}

// setFeedLeader records the leader reported by the feed.
func (c *Cluster) setFeedLeader(leader string) {
	if leader == "" {
		c.feedLeader.Store(nil)
		return
	}
	id := state.NodeID(leader)
	c.feedLeader.Store(&id)
}

const (
	// feedBatch limits the bytes of commands in one feed message.
	feedBatch = 128 << 10
	// feedChunk is the size of a snapshot chunk. Each message counts as a heartbeat, so both are small enough for a slow link.
	feedChunk = 32 << 10
)

// feedTo streams to one observer until the call is canceled: a snapshot if needed, then
// commands as they commit. Any Raft member can serve a feed, with or without a quorum,
// but it sends only commands that it has applied.
//
// An idle feed costs one small message per Timings.Idle.
func (c *Cluster) feedTo(req *clusterpb.FollowRequest, stream grpc.ServerStreamingServer[clusterpb.FollowResponse]) error {
	node, _ := PeerID(stream.Context())
	epoch := *c.epoch.Load()
	if epoch == "" || c.group.RoleOf(raftgroup.NodeID(c.id.ID)) == raftgroup.Observer {
		return fmt.Errorf("feed commands: %w", ErrTryAnother)
	}
	after := state.Index(req.GetAfter())
	snapshot := req.GetEpoch() != epoch
	for {
		if err := c.admit(node); err != nil {
			return err
		}
		if err := c.group.Stuck(); err != nil { // its feed would look idle
			return fmt.Errorf("feed commands: %w: %w", ErrTryAnother, err)
		}
		if snapshot {
			var err error
			if after, err = c.feedSnapshot(stream, epoch); err != nil {
				return err
			}
		}
		batch, err := c.nextBatch(stream.Context(), after)
		if err != nil {
			return err
		}
		snapshot = batch.SnapshotNeeded
		if snapshot {
			continue
		}
		after = max(after, state.Index(batch.Through))
		if err := stream.Send(c.feedStep(epoch, after, batch)); err != nil {
			return err
		}
	}
}

// nextBatch waits up to Timings.Idle for commands.
func (c *Cluster) nextBatch(ctx context.Context, after state.Index) (raftgroup.Batch, error) {
	poll, cancel := context.WithTimeout(ctx, c.cfg.Timings.Idle)
	defer cancel()
	batch, err := c.group.Follow(poll, raftgroup.Index(after), feedBatch)
	if err != nil {
		return raftgroup.Batch{}, fromGroup(err)
	}
	return batch, ctx.Err()
}

func (c *Cluster) feedStep(epoch string, through state.Index, batch raftgroup.Batch) *clusterpb.FollowResponse {
	leader, _ := c.group.Leader()
	step := &clusterpb.FollowResponse{Leader: string(leader), Index: uint64(through), Epoch: epoch}
	for _, e := range batch.Entries {
		step.Entries = append(step.Entries, &clusterpb.Entry{Index: uint64(e.Index), Data: e.Data})
	}
	return step
}

// feedSnapshot sends the current state and returns its position. Views are immutable,
// so it does not need a Raft snapshot.
func (c *Cluster) feedSnapshot(stream grpc.ServerStreamingServer[clusterpb.FollowResponse], epoch string) (state.Index, error) {
	if err := c.fsm.Halted(); err != nil {
		return 0, fmt.Errorf("feed a snapshot: %w: %w", ErrTryAnother, err)
	}
	// Read the position first. The view can then only be newer, and the observer
	// ignores commands that the snapshot already covers.
	position, _ := c.fsm.Position()
	view := c.View()
	if position == 0 {
		return 0, fmt.Errorf("feed a snapshot: nothing is committed: %w", ErrTryAnother)
	}
	send := func(chunk *clusterpb.SnapshotChunk) error {
		return stream.Send(&clusterpb.FollowResponse{Index: uint64(position), Epoch: epoch, Snapshot: chunk})
	}
	// Snapshot reuses a bufio.Writer that is large enough, and flushes it.
	chunks := bufio.NewWriterSize(chunkWriter(func(data []byte) error {
		return send(&clusterpb.SnapshotChunk{Data: data})
	}), feedChunk)
	if err := view.Snapshot(chunks); err != nil {
		return 0, err
	}
	return position, send(&clusterpb.SnapshotChunk{Last: true})
}

// chunkWriter splits writes into messages.
type chunkWriter func([]byte) error

var _ io.Writer = chunkWriter(nil)

// Write implements io.Writer.
func (w chunkWriter) Write(p []byte) (int, error) {
	for n := 0; n < len(p); n += feedChunk {
		if err := w(p[n:min(n+feedChunk, len(p))]); err != nil {
			return n, err
		}
	}
	return len(p), nil
}

// errNoSource means that there is no known node to follow.
var errNoSource = errors.New("no known node to follow")
