package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
)

// Consistent returns a view that includes every command whose Propose returned, on any
// node, before this call. The leader confirms its leadership with a majority and
// returns an index, and this node waits until it has applied that index. Without a
// quorum Consistent returns ErrNoLeader, while View keeps working.
func (c *Cluster) Consistent(ctx context.Context) (*state.View, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.Timings.Propose)
		defer cancel()
	}
	ctx, cancel := c.group.WhileLed(ctx)
	defer cancel()
	index, err := c.readIndexUntil(ctx)
	if err != nil {
		return nil, fmt.Errorf("consistent read: %w", err)
	}
	if err := c.awaitPosition(ctx, index); err != nil {
		return nil, fmt.Errorf("consistent read: %w", err)
	}
	return c.View(), nil
}

// readIndexUntil retries until it gets a read index or ctx is done.
func (c *Cluster) readIndexUntil(ctx context.Context) (state.Index, error) {
	var index state.Index
	gaveUp, err := c.atLeader(ctx, func(ctx context.Context, node raftgroup.NodeID) (retry bool, err error) {
		index, err = c.readIndexOnce(ctx, state.NodeID(node))
		final := errors.Is(err, ErrClosed) || errors.Is(err, ErrRemoved) || errors.Is(err, ErrDenied)
		return !final, err
	})
	if gaveUp {
		return 0, fmt.Errorf("%w: %w", ErrNoLeader, err)
	}
	return index, err
}

func (c *Cluster) readIndexOnce(ctx context.Context, leader state.NodeID) (state.Index, error) {
	if leader == "" {
		return 0, ErrNoLeader
	}
	if leader == c.id.ID {
		return c.reads.get(ctx)
	}
	conn, err := c.conns.get(leader)
	if err != nil {
		return 0, err
	}
	// A partitioned leader may block until ctx is done. Time out early enough to try
	// another node.
	rpc, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	res, err := clusterpb.NewControlServiceClient(conn).ReadIndex(rpc, &clusterpb.ReadIndexRequest{})
	if err != nil {
		err = fromStatus(err)
		if status.Code(err) == codes.DeadlineExceeded && ctx.Err() == nil {
			err = fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		return 0, err
	}
	return state.Index(res.GetIndex()), nil
}

// readLeader confirms leadership with a majority and returns the position that a read
// must wait for.
func (c *Cluster) readLeader(ctx context.Context) (state.Index, error) {
	if _, err := c.group.ReadIndex(ctx); err != nil {
		return 0, fromGroup(err)
	}
	position, _ := c.fsm.Position()
	return position, nil
}

// readBatch lets concurrent reads share one leadership check. A read always joins the
// next round, because the result of a round in progress may be stale.
type readBatch struct {
	ask func(context.Context) (state.Index, error)

	mu      sync.Mutex
	running bool
	next    *readRound // The round that is collecting reads, or nil.
}

// readRound is one leadership check. Its fields are written before done is closed.
type readRound struct {
	start chan struct{} // Closed when the round may start; its first read runs it.
	done  chan struct{}
	index state.Index
	err   error
}

func newReadBatch(ask func(context.Context) (state.Index, error)) *readBatch {
	return &readBatch{ask: ask}
}

// get returns the result of a round that started after the call. A round uses the
// context of its first read. If that is canceled, the other reads get the same error
// and may retry.
func (b *readBatch) get(ctx context.Context) (state.Index, error) {
	b.mu.Lock()
	round := b.next
	first := false
	if round == nil {
		round = &readRound{start: make(chan struct{}), done: make(chan struct{})}
		first = true
		if b.running {
			b.next = round
		} else {
			b.running = true
			close(round.start)
		}
	}
	b.mu.Unlock()
	if first {
		b.run(ctx, round)
		return round.index, round.err
	}
	select {
	case <-round.done:
		return round.index, round.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run waits for the previous round, runs this one, and starts the next.
func (b *readBatch) run(ctx context.Context, round *readRound) {
	select {
	case <-round.start:
		round.index, round.err = b.ask(ctx)
	case <-ctx.Done():
		// Wait anyway, because this round must start the next one.
		<-round.start
		round.err = ctx.Err()
	}
	b.mu.Lock()
	if b.next != nil {
		close(b.next.start)
		b.next = nil
	} else {
		b.running = false
	}
	b.mu.Unlock()
	close(round.done)
}
