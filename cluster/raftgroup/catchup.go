package raftgroup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/fsync"
)

const (
	// diskBatch is Raft's MaxAppendEntries for a DiskFSM, whose entries may be large.
	diskBatch = 16
	// appendBytes and appendEntries limit a request that has been filled up with small entries.
	appendBytes, appendEntries = 1 << 20, 2048
)

// freshMarkers makes a leader take a snapshot before it sends one. The member continues with the log from
// there, which Raft can send only if it has the snapshot's own entry. After a restore or a copy, it does not.
type freshMarkers struct {
	raftlog.Snapshots
	g *Group
}

// Open implements raft.SnapshotStore.
func (s freshMarkers) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if !s.g.opened.Load() || !s.g.IsLeader() { // a follower opens the one that it has received
		return s.Snapshots.Open(id)
	}
	ctx, cancel := context.WithTimeout(s.g.transport.stream.ctx, s.g.cfg.Timings.RPC)
	defer cancel()
	_ = s.g.Compact(ctx) // the previous snapshot costs at most a second copy
	if newest, _ := s.Newest(); newest != nil {
		id = newest.ID
	}
	return s.Snapshots.Open(id)
}

// diskTransport is the transport of a group with a DiskFSM. Raft sees only that state's markers. The
// sender replaces a marker with a copy of the state, and the receiver stores the copy and hands Raft
// a marker again. The copy is thus written once, and Raft's main loop can vote meanwhile.
type diskTransport struct {
	*transport
	g         *Group
	receiving chan struct{} // holds a value during a copy to this member
}

// AppendEntries implements raft.Transport. Raft limits a request by its number of entries, so
// a distant member would get only diskBatch small ones in each round trip.
func (t *diskTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == diskBatch && t.leads(id, req.Term) {
		more := t.fillUp(req.Entries)
		if t.leads(id, req.Term) { // or the log may have changed meanwhile
			req.Entries = more // Raft continues after the last of these
		}
	}
	return t.transport.AppendEntries(id, target, req, resp)
}

func (t *diskTransport) fillUp(entries []*raft.Log) []*raft.Log {
	size := 0
	for _, e := range entries {
		size += len(e.Data)
	}
	last := t.g.raft.LastIndex()
	for size < appendBytes && len(entries) < appendEntries {
		index := entries[len(entries)-1].Index + 1
		next := &raft.Log{}
		if index > last || t.g.store.GetLog(index, next) != nil {
			break
		}
		entries = append(entries, next)
		size += len(next.Data)
	}
	return entries
}

// InstallSnapshot implements raft.Transport.
func (t *diskTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, _ io.Reader) error {
	member, err := t.g.probeOnce(t.stream.ctx, NodeID(id))
	if err != nil {
		t.awaitMember(id, req.Term)
		return err
	}
	if member.capacity > 0 { // it has measured its disk
		err = CheckSpace(t.g.cfg.DiskFSM.Size(), member.free)
	}
	if err == nil {
		err = t.sendCopy(id, target, *req, resp)
	}
	t.g.lags.endCopy(NodeID(id), err)
	return err
}

func (t *diskTransport) sendCopy(id raft.ServerID, target raft.ServerAddress, req raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse) error {
	g := t.g
	g.lags.beginCopy(NodeID(id), g.cfg.DiskFSM.Size())
	live, err := raftlog.OpenCopy(t.stream.ctx, g.cfg.DiskFSM)
	if err != nil {
		return err
	}
	defer live.Close()
	stillLeads := func(int64) error {
		if !t.leads(id, req.Term) {
			return raft.ErrLeadershipLost
		}
		return nil
	}
	// While a copy is open, the state cannot reuse its pages, and grows with each write. A file
	// limits that to the speed of the disk, however slow the link is.
	var source io.Reader = live
	if spool, err := g.scratch(live.Size, g.space.Margin()); err == nil {
		defer spool.Close()
		if err := fsync.Copy(spool.File, &progressReader{r: live, report: stillLeads}); err != nil {
			return fmt.Errorf("write the copy on the leader: %w", err)
		}
		source = &freeingReader{file: spool}
	}
	req.Size = live.Size
	g.metrics.copies.Inc()
	return t.NetworkTransport.InstallSnapshot(id, target, &req, resp, &progressReader{r: source, report: func(sent int64) error {
		g.lags.advanceCopy(NodeID(id), sent, live.Size)
		return stillLeads(sent)
	}})
}

// progressReader reports its total before each read. An error from report ends the reading.
type progressReader struct {
	r      io.Reader
	report func(total int64) error
	total  int64
}

// Read implements io.Reader.
func (p *progressReader) Read(b []byte) (int, error) {
	if err := p.report(p.total); err != nil {
		return 0, err
	}
	n, err := p.r.Read(b)
	p.total += int64(n)
	return n, err
}

// handler returns what serves a request that must wait before it reaches Raft, or nil.
func (t *diskTransport) handler(rpc raft.RPC) func() {
	switch req := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		if refuse := t.g.refuseRepeat(rpc); refuse != nil {
			return refuse
		}
		return func() { rpc.Respond(t.receiveCopy(*req, rpc.Reader)) }
	case *raft.AppendEntriesRequest:
		if n := len(req.Entries); n > 0 && req.Entries[n-1].Index <= req.LeaderCommitIndex {
			return func() {
				t.awaitApplied()
				t.deliver(rpc)
			}
		}
	}
	return nil
}

// awaitApplied paces a member that catches up from the log. Raft would queue the entries in memory
// as fast as they arrive.
func (t *diskTransport) awaitApplied() {
	if !t.g.opened.Load() || t.g.Halted() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(t.stream.ctx, t.g.cfg.Timings.RPC/2)
	defer cancel()
	_ = t.g.WaitApplied(ctx, Index(t.g.raft.AppliedIndex())) // the leader needs an answer in any case
}

func (t *diskTransport) receiveCopy(req raft.InstallSnapshotRequest, r io.Reader) (response any, _ error) {
	// The connection would take what is left for the next request.
	defer func() { _, _ = io.Copy(io.Discard, r) }()
	select {
	case t.receiving <- struct{}{}:
		defer func() { <-t.receiving }()
	case <-t.done:
		return nil, raft.ErrTransportShutdown
	}
	g := t.g
	start := time.Now()
	if err := errors.Join(g.Halted(), CheckSpace(req.Size, g.measureDisk().free)); err != nil {
		return nil, err
	}
	g.log.Info().Str("peer", string(req.ID)).Int64("bytes", req.Size).Msg("receiving a copy of the state")
	defer g.received.Store(0)
	arriving := &progressReader{r: &exactReader{r: r, left: req.Size}, report: func(total int64) error {
		g.received.Store(total)
		return nil
	}}
	marker, err := g.disk.Receive(Index(req.LastLogIndex), arriving)
	if err != nil {
		g.log.Warn().Err(err).Msg("discarded a copy of the state")
		return nil, err
	}
	g.log.Info().Int64("took_ms", time.Since(start).Milliseconds()).Msg("received a copy of the state")
	req.Size = int64(len(marker))
	answer := make(chan raft.RPCResponse, 1)
	t.deliver(raft.RPC{Command: &req, Reader: bytes.NewReader(marker), RespChan: answer})
	result := <-answer
	if err := g.disk.Discard(g.snapshots); err != nil {
		g.log.Warn().Err(err).Msg("failed to delete an unused copy of the state")
	}
	return result.Response, result.Error
}

// exactReader fails if its source ends early.
type exactReader struct {
	r    io.Reader
	left int64
}

// Read implements io.Reader.
func (e *exactReader) Read(p []byte) (int, error) {
	n, err := e.r.Read(p)
	e.left -= int64(n)
	if errors.Is(err, io.EOF) && e.left > 0 {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}
