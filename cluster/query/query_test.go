package query

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// pair is node a. Its calls to node b reach its own server, and node c is down.
type pair struct {
	*grpc.Server
	*statetest.Cluster
	conn  *grpc.ClientConn
	roles map[string]Role
}

func (p *pair) Require(role Role, methods ...string) { p.roles[methods[0]] = role }
func (p *pair) ID() state.NodeID                     { return "a" }
func (p *pair) Alive(node state.NodeID) bool         { return node != "c" }

func (p *pair) ReadyConn(context.Context, state.NodeID) (*grpc.ClientConn, error) { return p.conn, nil }

func newPair(t *testing.T) *pair {
	p := &pair{Server: grpc.NewServer(), Cluster: statetest.New(t), roles: map[string]Role{}}
	for _, id := range []state.NodeID{"a", "b", "c"} {
		p.Node(id)
	}
	return p
}

func (p *pair) serve(t *testing.T) {
	t.Helper()
	l, err := net.Listen("tcp", loopback.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	go p.Serve(l) // until Stop
	t.Cleanup(p.Stop)
	if p.conn, err = grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.conn.Close() })
}

func TestLiveMembersAnswerInChunks(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	q := New(p, "Repeat", Voter, testenv.Timeout, func(_ context.Context, n int) (string, error) { return strings.Repeat("x", n), nil })
	p.serve(t)
	const size = 5 * chunkSize // more than a gRPC message holds
	results := q.Live(t.Context(), size)
	for _, r := range results[:2] {
		if len(r.Reply) != size {
			t.Errorf("%s: %d bytes, %v", r.Member.ID, len(r.Reply), r.Err)
		}
	}
	if !errors.Is(results[2].Err, ErrDown) || len(Missing(results)) != 1 {
		t.Errorf("the node that is down: %v", results[2].Err)
	}
	if p.roles["/covey.query.Repeat/Ask"] != Voter {
		t.Errorf("the roles are %v", p.roles)
	}
}

func TestASilentMemberTimesOut(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	q := New(p, "Hang", Member, time.Millisecond, func(ctx context.Context, _ int) (int, error) {
		<-ctx.Done()
		return 1, ctx.Err()
	})
	p.serve(t)
	for _, r := range q.All(t.Context(), 0) {
		if r.Err == nil || r.Reply != 0 {
			t.Errorf("%s: got %d, %v", r.Member.ID, r.Reply, r.Err)
		}
	}
}

func TestAStreamDeliversItsItemsBeforeItsError(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	s := NewStream(p, "Count", Member, func(_ context.Context, from int, send func(int) error) error {
		return errors.Join(send(from), send(from+1), errors.New("no more"))
	})
	p.serve(t)
	for _, node := range []state.NodeID{"a", "b"} {
		var got []int
		err := s.Read(t.Context(), node, 7, func(n int) error { got = append(got, n); return nil })
		if !slices.Equal(got, []int{7, 8}) || status.Convert(err).Message() != "no more" {
			t.Errorf("%s: got %v, %v", node, got, err)
		}
	}
}
