package raftgroup

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// verifiedPerTimeout is how many bytes of a snapshot a member must install within Timings.RPC, once it has them.
const verifiedPerTimeout = 16 << 20

// readMarker marks a heartbeat that only confirms a read. It travels in the field Leader, which
// Raft no longer reads.
const readMarker = "read"

// transport is a raft.NetworkTransport with custom heartbeat handling.
//
// Both of the library's options have a flaw (see TestHeartbeats). Its fast path handles
// heartbeats concurrently with the main loop, a race that can roll back the term
// (https://github.com/hashicorp/raft/issues/695).
// Without the fast path, heartbeats wait for the main loop, which blocks on disk. If
// fsync stalls on enough followers, the leader loses its lease and triggers a needless
// election.
//
// This transport queues heartbeats for the main loop. If the loop does not take one in
// time, and Raft currently follows the sender in that term, the transport acknowledges
// it without changing any state. The main loop would respond the same way. That holds
// until the loop votes in a newer term, which it cannot do while blocked, and after
// which the term check fails.
//
// A heartbeat that confirms a read gets that answer at once, and never reaches the loop.
//
// A stalled follower records leader contact when its write completes, so it does not
// campaign either. A disk that never recovers is handled by slowDiskLoop.
type transport struct {
	*raft.NetworkTransport

	heartbeatWait time.Duration
	onConfirm     func()
	abstains      func() bool
	raft          atomic.Pointer[raftState]
	stream        *stream
	acks          *acks
	pacer         heartbeatPacer
	rpcs          chan raft.RPC
	done          chan struct{}
	once          sync.Once
	pump          sync.WaitGroup

	// unreachable has a channel for each raft.ServerID that AppendEntries waits for.
	unreachable sync.Map
	// transferTerm is the last term in which this node tried to transfer its leadership.
	transferTerm atomic.Uint64
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

// raftState is the part of Raft that the transport reads. None of its methods wait for
// the main loop.
type raftState interface {
	State() raft.RaftState
	CurrentTerm() uint64
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	LastIndex() uint64
	GetConfiguration() raft.ConfigurationFuture
}

// transportConfig configures a transport.
type transportConfig struct {
	stream        *stream
	addresses     raft.ServerAddressProvider
	logger        hclog.Logger
	timings       Timings
	onConfirm     func()
	abstains      func() bool   // reports whether to stay out of elections; may be nil
	heartbeatWait time.Duration // 0 means a quarter of the lease
}

// newTransport starts serving heartbeats, possibly before Raft's main loop starts. Call serve next.
func newTransport(cfg transportConfig) *transport {
	if cfg.heartbeatWait == 0 {
		// Well below the lease, but well above a healthy main loop's latency.
		cfg.heartbeatWait = cfg.timings.Lease / 4
	}
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider: cfg.addresses,
			Logger:                cfg.logger,
			Stream:                cfg.stream,
			// Heartbeat, replication, reads, votes and one to spare.
			MaxPool: 5,
			Timeout: cfg.timings.RPC,
			// A pipeline deadlocks when a member refuses a request: https://github.com/hashicorp/raft/issues/612
			MaxRPCsInFlight: 1,
		}),
		heartbeatWait: cfg.heartbeatWait,
		onConfirm:     cfg.onConfirm,
		abstains:      cfg.abstains,
		stream:        cfg.stream,
		acks:          newAcks(),
		pacer:         heartbeatPacer{silence: cfg.timings.Heartbeat / 5},
		rpcs:          make(chan raft.RPC),
		done:          make(chan struct{}),
	}
	t.NetworkTransport.SetHeartbeatHandler(t.heartbeat)
	t.TimeoutScale = verifiedPerTimeout
	return t
}

// watch sets the Raft instance that the transport consults.
func (t *transport) watch(r raftState) { t.raft.Store(&r) }

// SetHeartbeatHandler implements raft.Transport. It ignores the handler, which disables
// Raft's fast path.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.rpcs }

// serve passes all other RPCs to the main loop until Close is called. If handler returns a function
// for an RPC, that runs instead, in a goroutine of its own. Each connection has one RPC at a time.
func (t *transport) serve(handler func(raft.RPC) func()) { t.pump.Go(func() { t.forward(handler) }) }

func (t *transport) forward(handler func(raft.RPC) func()) {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			if isElection(rpc) && t.abstains != nil && t.abstains() {
				rpc.Respond(nil, errors.New("this member is catching up after a repair"))
				continue
			}
			if handle := handler(rpc); handle != nil {
				t.pump.Go(handle)
			} else {
				t.deliver(rpc)
			}
		case <-t.done:
			return
		}
	}
}

func isElection(rpc raft.RPC) bool {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		return true
	}
	return false
}

func confirmsRead(req *raft.AppendEntriesRequest) bool {
	//lint:ignore SA1019 see readMarker
	return string(req.Leader) == readMarker
}

// heartbeat runs on the connection's goroutine and may block it.
func (t *transport) heartbeat(rpc raft.RPC) {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && confirmsRead(req) && t.confirmAlive(rpc) {
		return
	}
	timer := time.NewTimer(t.heartbeatWait)
	defer timer.Stop()
	select {
	case t.rpcs <- rpc:
		return
	case <-t.done:
		rpc.Respond(nil, raft.ErrTransportShutdown)
		return
	case <-timer.C:
	}
	if !t.confirmAlive(rpc) {
		t.deliver(rpc)
	} else if t.onConfirm != nil {
		t.onConfirm()
	}
}

// deliver waits until the main loop takes an RPC, or the transport closes. Either answers it.
func (t *transport) deliver(rpc raft.RPC) {
	select {
	case t.rpcs <- rpc:
	case <-t.done:
		rpc.Respond(nil, raft.ErrTransportShutdown)
	}
}

// confirmAlive acknowledges a heartbeat if handling it would not change Raft's state.
func (t *transport) confirmAlive(rpc raft.RPC) bool {
	r := t.raft.Load()
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if r == nil || !ok || !follows(*r, req) {
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: req.ProtocolVersion},
		Term:      req.Term,
		LastLog:   (*r).LastIndex(),
		Success:   true,
	}, nil)
	return true
}

// follows reports whether Raft follows the sender in the sender's term. It reads the
// term last. Raft raises the term before voting, so an old leader is never acknowledged
// after a vote against it.
func follows(r raftState, req *raft.AppendEntriesRequest) bool {
	_, leader := r.LeaderWithID()
	fromLeader := leader != "" && string(leader) == string(req.ID)
	return fromLeader && r.State() == raft.Follower && r.CurrentTerm() == req.Term
}

// Close implements raft.WithClose. It also closes pooled connections, which the
// library leaves to the garbage collector.
func (t *transport) Close() error {
	var err error
	t.once.Do(func() {
		close(t.done)
		err = t.NetworkTransport.Close()
		t.CloseStreams()
		t.pump.Wait()
		t.acks.close()
	})
	return err
}
