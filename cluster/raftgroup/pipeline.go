package raftgroup

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// pipelines tracks a transport's open replication pipelines to work around a deadlock
// in hashicorp/raft. When a follower responds with a newer term, the goroutine that
// consumes responses exits. That blocks the connection reader, then the sender, and
// finally Shutdown. Closing the pipeline unblocks them all, so we close it when a send
// times out or the transport closes.
type pipelines struct {
	timeout time.Duration
	// resendAfter is how long duplicate empty requests are suppressed. Sending one
	// occasionally detects a dead connection before there is data to replicate.
	resendAfter time.Duration

	mu     sync.Mutex
	closed bool
	open   map[*pipeline]struct{}
}

func newPipelines(timeout, resendAfter time.Duration) *pipelines {
	return &pipelines{timeout: timeout, resendAfter: resendAfter, open: make(map[*pipeline]struct{})}
}

// add wraps and tracks a pipeline to a member. It records in acks what the member accepts.
func (s *pipelines) add(inner raft.AppendPipeline, member NodeID, acks *acks) (raft.AppendPipeline, error) {
	p := &pipeline{
		AppendPipeline: inner, all: s, member: member, acks: acks,
		responses: make(chan raft.AppendFuture), broken: make(chan struct{}), done: make(chan struct{}),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = inner.Close()
		return nil, raft.ErrTransportShutdown
	}
	s.open[p] = struct{}{}
	go p.forward() // exits when Raft closes the pipeline
	return p, nil
}

// close closes all pipelines, including any added later.
func (s *pipelines) close() {
	s.mu.Lock()
	open := s.open
	s.open, s.closed = make(map[*pipeline]struct{}), true
	s.mu.Unlock()
	for p := range open {
		_ = p.AppendPipeline.Close()
	}
}

// pipeline adds a send timeout and suppresses duplicate empty requests. Raft sends one
// every CommitTimeout to propagate the commit index. In an idle group they are nearly
// all identical and account for half of the idle cost. Liveness is unaffected, because
// heartbeats use another connection.
//
// Send errors are reported as unsuccessful responses. On a send error, Raft logs the
// follower's address without holding its lock, which races with the update when a node
// restarts at a new address.
type pipeline struct {
	raft.AppendPipeline
	all       *pipelines
	responses chan raft.AppendFuture
	broken    chan struct{} // closed when a request could not be sent
	done      chan struct{} // closed by Close
	once      sync.Once

	member  NodeID
	acks    *acks
	numbers sync.Map // of the requests in flight, from acks.next

	// Used only by the replication goroutine. A sent request either arrives or fails
	// the whole pipeline.
	last position
	sent raft.AppendFuture // future of the last request
	at   time.Time
	lost *lostRequest // the request that could not be sent
}

// lostRequest is the future of a request that could not be sent.
type lostRequest struct {
	start time.Time
	req   *raft.AppendEntriesRequest
	err   error
}

// Error implements raft.AppendFuture.
func (l *lostRequest) Error() error { return l.err }

// Start implements raft.AppendFuture.
func (l *lostRequest) Start() time.Time { return l.start }

// Request implements raft.AppendFuture.
func (l *lostRequest) Request() *raft.AppendEntriesRequest { return l.req }

// Response implements raft.AppendFuture. It reports failure, so Raft abandons the
// pipeline and probes the follower's position again.
func (l *lostRequest) Response() *raft.AppendEntriesResponse { return &raft.AppendEntriesResponse{} }

// position is the information that an empty request carries.
type position struct{ term, index, indexTerm, commit uint64 }

// AppendEntries implements raft.AppendPipeline.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.lost != nil {
		return p.lost, nil // Raft will see the failure shortly
	}
	pos := position{term: req.Term, index: req.PrevLogEntry, indexTerm: req.PrevLogTerm, commit: req.LeaderCommitIndex}
	repeated := len(req.Entries) == 0 && p.sent != nil && pos == p.last
	if repeated && time.Since(p.at) < p.all.resendAfter {
		return p.sent, nil
	}
	watchdog := time.AfterFunc(p.all.timeout, func() { _ = p.AppendPipeline.Close() })
	defer watchdog.Stop()
	p.numbers.Store(req, p.acks.next())
	future, err := p.AppendPipeline.AppendEntries(req, resp)
	p.last, p.sent, p.at = pos, future, time.Now()
	if err != nil {
		p.lost = &lostRequest{start: p.at, req: req, err: err}
		close(p.broken)
		return p.lost, nil
	}
	if len(req.Entries) > 0 {
		p.sent = nil // the next request has a different position
	}
	return future, nil
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// forward relays responses, ending with the lost request if there is one.
func (p *pipeline) forward() {
	for last := false; !last; {
		var response raft.AppendFuture
		select {
		case response = <-p.AppendPipeline.Consumer():
			number, sent := p.numbers.LoadAndDelete(response.Request())
			if err := response.Error(); sent && err == nil && response.Response().Success {
				p.acks.record(p.member, number.(uint64))
			}
		case <-p.broken:
			response, last = p.lost, true
		case <-p.done:
			return
		}
		select {
		case p.responses <- response:
		case <-p.done:
			return
		}
	}
}

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.all.mu.Lock()
	delete(p.all.open, p)
	p.all.mu.Unlock()
	p.once.Do(func() { close(p.done) })
	return p.AppendPipeline.Close()
}
