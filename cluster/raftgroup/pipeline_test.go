package raftgroup

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/test/testenv"
)

// stuckPipeline blocks in AppendEntries until it is closed, like Raft's pipeline when
// its responses are not consumed.
type stuckPipeline struct{ closed chan struct{} }

func (p *stuckPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	<-p.closed
	return nil, raft.ErrPipelineShutdown
}

func (p *stuckPipeline) Consumer() <-chan raft.AppendFuture { return nil }

func (p *stuckPipeline) Close() error {
	select {
	case <-p.closed:
	default:
		close(p.closed)
	}
	return nil
}

// Both the send timeout and closing the transport unblock a pipeline. Otherwise Raft's
// Shutdown would hang.
func TestStuckPipelineIsFreed(t *testing.T) {
	t.Parallel()
	for _, closing := range []bool{false, true} {
		testenv.FakeTime(t, func(t *testing.T) {
			all := newPipelines(time.Minute, time.Second)
			p, err := all.add(&stuckPipeline{closed: make(chan struct{})}, "b", newAcks())
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			if closing {
				time.AfterFunc(time.Second, all.close)
			}
			// The failure is an unsuccessful response rather than an error; see
			// pipeline.
			req := &raft.AppendEntriesRequest{Term: 7}
			if _, err := p.AppendEntries(req, nil); err != nil {
				t.Errorf("send returned %v", err)
			}
			response := <-p.Consumer()
			if response.Response().Success || response.Request() != req || !errors.Is(response.Error(), raft.ErrPipelineShutdown) {
				t.Errorf("answer %+v, %v", response.Response(), response.Error())
			}
			if again, err := p.AppendEntries(req, nil); again != response || err != nil {
				t.Errorf("send after the end: %v, %v", again, err)
			}
			want := time.Minute
			if closing {
				want = time.Second
			}
			if took := time.Since(start); took != want {
				t.Errorf("closing %v: freed after %v, want %v", closing, took, want)
			}
			if err := p.Close(); err != nil {
				t.Error(err)
			}
			if len(all.open) != 0 {
				t.Error("closed pipeline is still watched")
			}
		})
	}
}

func TestClosedTransportOpensNoPipeline(t *testing.T) {
	t.Parallel()
	all := newPipelines(time.Minute, time.Second)
	all.close()
	inner := &stuckPipeline{closed: make(chan struct{})}
	if _, err := all.add(inner, "b", newAcks()); !errors.Is(err, raft.ErrTransportShutdown) {
		t.Errorf("error is %v, want ErrTransportShutdown", err)
	}
	select {
	case <-inner.closed:
	default:
		t.Error("refused pipeline is left open")
	}
}

// countingPipeline records the requests sent.
type countingPipeline struct {
	raft.AppendPipeline
	sent      []raft.AppendEntriesRequest
	responses chan raft.AppendFuture
	err       error
}

func (p *countingPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

func (p *countingPipeline) Close() error { return nil }

func (p *countingPipeline) AppendEntries(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sent = append(p.sent, *req)
	return sentFuture{}, p.err
}

type sentFuture struct{ raft.AppendFuture }

// An empty request is sent when its position changes, and otherwise only occasionally.
func TestPipelineSuppressesDuplicates(t *testing.T) {
	t.Parallel()
	at := func(term, index, commit uint64, entries ...*raft.Log) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: index, PrevLogTerm: 1, LeaderCommitIndex: commit, Entries: entries}
	}
	for _, tc := range []struct {
		name   string
		first  *raft.AppendEntriesRequest
		second *raft.AppendEntriesRequest
		after  time.Duration
		err    error
		want   int
	}{
		{name: "repetition", first: at(2, 7, 7), second: at(2, 7, 7), want: 1},
		{name: "repetition later", first: at(2, 7, 7), second: at(2, 7, 7), after: time.Second, want: 2},
		{name: "more is committed", first: at(2, 7, 6), second: at(2, 7, 7), want: 2},
		{name: "the log has moved", first: at(2, 7, 7), second: at(2, 8, 7), want: 2},
		{name: "another term", first: at(2, 7, 7), second: at(3, 7, 7), want: 2},
		{name: "entries", first: at(2, 7, 7), second: at(2, 7, 7, &raft.Log{}), want: 2},
		{name: "after entries", first: at(2, 7, 7, &raft.Log{}), second: at(2, 7, 7), want: 2},
		{name: "after a failure", first: at(2, 7, 7), second: at(2, 8, 7), err: raft.ErrPipelineShutdown, want: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			testenv.FakeTime(t, func(t *testing.T) {
				inner := &countingPipeline{err: tc.err}
				p, err := newPipelines(time.Minute, time.Second).add(inner, "b", newAcks())
				if err != nil {
					t.Fatal(err)
				}
				if _, err := p.AppendEntries(tc.first, nil); err != nil {
					t.Fatal(err)
				}
				time.Sleep(tc.after) // virtual time
				future, err := p.AppendEntries(tc.second, nil)
				if err != nil || future == nil || tc.err != nil && !errors.Is(future.Error(), tc.err) {
					t.Errorf("second request: future %v, error %v", future, err)
				}
				if err := p.Close(); err != nil {
					t.Error(err)
				}
				if got := len(inner.sent); got != tc.want {
					t.Errorf("%d requests were sent, want %d", got, tc.want)
				}
			})
		})
	}
}

// Responses arrive in order, ending with the failure that makes Raft abandon the
// pipeline.
func TestPipelineForwardsResponses(t *testing.T) {
	t.Parallel()
	inner := &countingPipeline{responses: make(chan raft.AppendFuture)}
	p, err := newPipelines(time.Minute, time.Second).add(inner, "b", newAcks())
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		sent := &lostRequest{start: time.Unix(int64(i), 0)}
		inner.responses <- sent
		if got := <-p.Consumer(); got != sent {
			t.Errorf("answer %d is of %v", i, got.Start())
		}
	}
	inner.responses <- &lostRequest{} // never consumed
	if err := errors.Join(p.Close(), p.Close()); err != nil {
		t.Error(err)
	}
}

// answered is the future of a request that a member has answered.
type answered struct {
	*lostRequest
	success bool
}

func (a answered) Response() *raft.AppendEntriesResponse {
	return &raft.AppendEntriesResponse{Success: a.success}
}

func TestPipelineConfirmsAReadOnlyWithALaterSuccess(t *testing.T) {
	t.Parallel()
	inner, a := &countingPipeline{responses: make(chan raft.AppendFuture)}, newAcks()
	p, err := newPipelines(time.Minute, time.Second).add(inner, "b", a)
	check(t, err)
	defer p.Close()
	send := func(success bool, failure error) answered {
		req := &raft.AppendEntriesRequest{Entries: []*raft.Log{{}}}
		_, err := p.AppendEntries(req, nil)
		check(t, err)
		return answered{&lostRequest{req: req, err: failure}, success}
	}
	earlier, read := send(true, nil), a.next()
	refused, cut, later := send(false, nil), send(true, errors.New("cut")), send(true, nil)
	for i, response := range []answered{earlier, refused, cut, later} {
		inner.responses <- response
		<-p.Consumer()
		if confirmed, _ := a.majority(read, "a", []NodeID{"a", "b", "c"}); confirmed != (response == later) {
			t.Errorf("after response %d, confirmed is %v", i, confirmed)
		}
	}
}
