// Package query lets a node ask members about themselves, over the peer port.
//
// A feature declares each [Query] once, with the function that answers it. Requests and
// replies travel as JSON, so they need no messages or conversions of their own. A node
// answers its own queries with a function call.
package query

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/covey-dev/covey/cluster/state"
)

const (
	// Timeout suits most queries. Operators prefer a partial result to a long wait.
	Timeout = 2 * time.Second
	// maxReply limits a reply, in bytes. It holds two hours of usage of 50,000 functions.
	maxReply = 32 << 20
	// chunkSize keeps each part of a reply below the limit of gRPC messages.
	chunkSize = 1 << 20
)

// Cluster is the part of a node's membership that queries use.
type Cluster interface {
	grpc.ServiceRegistrar
	ID() state.NodeID
	View() *state.View
	Alive(node state.NodeID) bool
	ReadyConn(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error)
}

// Query is one question that every member can answer. It is safe for concurrent use.
type Query[Req, Reply any] struct {
	cluster Cluster
	service string
	timeout time.Duration
	answer  func(context.Context, Req) (Reply, error)
}

// New declares a query, and serves it with answer. Call it before the cluster runs, once for
// each name. timeout bounds the wait for each member; zero leaves that to the caller's context.
func New[Req, Reply any](c Cluster, name string, timeout time.Duration, answer func(context.Context, Req) (Reply, error)) *Query[Req, Reply] {
	q := &Query[Req, Reply]{cluster: c, service: "covey.query." + name, timeout: timeout, answer: answer}
	c.RegisterService(&grpc.ServiceDesc{
		ServiceName: q.service, Streams: []grpc.StreamDesc{{StreamName: "Ask", Handler: q.serve, ServerStreams: true}},
	}, nil)
	return q
}

// Result is one member's reply. If Err is set, Reply is zero.
type Result[Reply any] struct {
	Member *state.Member
	Reply  Reply
	Err    error
}

// Missing returns the names of the members that did not reply.
func Missing[Reply any](results []Result[Reply]) (names []string) {
	for _, r := range results {
		if r.Err != nil {
			names = append(names, r.Member.Name)
		}
	}
	return names
}

// ErrDown is the result of a member that [Query.Live] skipped.
var ErrDown = errors.New("node is down")

// All asks all members concurrently, including this node. It blocks until each has replied or
// failed, and returns the results in the order of the members.
func (q *Query[Req, Reply]) All(ctx context.Context, req Req) []Result[Reply] {
	return q.each(func(node state.NodeID) (Reply, error) { return q.Ask(ctx, node, req) })
}

// Live is like All, but does not wait for members that gossip reports as down.
func (q *Query[Req, Reply]) Live(ctx context.Context, req Req) []Result[Reply] {
	return q.each(func(node state.NodeID) (none Reply, _ error) {
		if !q.cluster.Alive(node) {
			return none, ErrDown
		}
		return q.Ask(ctx, node, req)
	})
}

func (q *Query[Req, Reply]) each(ask func(state.NodeID) (Reply, error)) []Result[Reply] {
	members := q.cluster.View().Members()
	results := make([]Result[Reply], len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			reply, err := ask(m.ID)
			results[i] = Result[Reply]{m, reply, err}
		})
	}
	asking.Wait()
	return results
}

// Ask blocks until one member replies. Another node's error arrives as a gRPC status.
func (q *Query[Req, Reply]) Ask(ctx context.Context, node state.NodeID, req Req) (none Reply, err error) {
	var cancel context.CancelFunc
	if q.timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, q.timeout)
	} else {
		ctx, cancel = context.WithCancel(ctx) // ends the stream
	}
	defer cancel()
	var reply Reply
	if node == q.cluster.ID() {
		reply, err = q.answer(ctx, req)
	} else {
		err = q.call(ctx, node, req, &reply)
	}
	if err != nil {
		return none, err
	}
	return reply, nil
}

func (q *Query[Req, Reply]) call(ctx context.Context, node state.NodeID, req Req, reply *Reply) error {
	text, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode %s: %w", q.service, err)
	}
	conn, err := q.cluster.ReadyConn(ctx, node)
	if err != nil {
		return err
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+q.service+"/Ask")
	if err != nil {
		return err
	}
	if err := stream.SendMsg(wrapperspb.Bytes(text)); err != nil {
		return err
	}
	for text = nil; len(text) <= maxReply; {
		var chunk wrapperspb.BytesValue
		if err := stream.RecvMsg(&chunk); errors.Is(err, io.EOF) {
			return json.Unmarshal(text, reply)
		} else if err != nil {
			return err
		}
		text = append(text, chunk.GetValue()...)
	}
	return fmt.Errorf("the reply to %s exceeds %d bytes", q.service, maxReply)
}

func (q *Query[Req, Reply]) serve(_ any, stream grpc.ServerStream) error {
	var in wrapperspb.BytesValue
	if err := stream.RecvMsg(&in); err != nil {
		return err
	}
	var req Req
	if err := json.Unmarshal(in.GetValue(), &req); err != nil {
		return fmt.Errorf("decode %s: %w", q.service, err)
	}
	reply, err := q.answer(stream.Context(), req)
	if err != nil {
		return err
	}
	text, err := json.Marshal(reply)
	if err != nil {
		return fmt.Errorf("encode the reply to %s: %w", q.service, err)
	}
	for chunk := range slices.Chunk(text, chunkSize) {
		if err := stream.SendMsg(wrapperspb.Bytes(chunk)); err != nil {
			return err
		}
	}
	return nil
}
