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
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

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

// Role is what a node must be to make a call. Each role includes those before it.
type Role uint8

const (
	// Member is any node of the cluster.
	Member Role = iota + 1
	// EventsVoter votes in the events group.
	EventsVoter
	// Voter votes in the control group, and has the cluster's keys.
	Voter
)

// Cluster is the part of a node's membership that queries use.
type Cluster interface {
	grpc.ServiceRegistrar
	Require(role Role, methods ...string)
	ID() state.NodeID
	View() *state.View
	Alive(node state.NodeID) bool
	ReadyConn(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error)
}

// Query is one question that every member can answer. It is safe for concurrent use.
//
// Its operations are fields, because Go would compile methods again for every query in every
// package that can reach it.
type Query[Req, Reply any] struct {
	// Ask blocks until one member replies. Another node's error arrives as a gRPC status.
	Ask func(ctx context.Context, node state.NodeID, req Req) (Reply, error)
	// All asks all members concurrently, including this node. It blocks until each has replied or
	// failed, and returns the results in the order of the members.
	All func(ctx context.Context, req Req) []Result[Reply]
	// Live is like All, but does not wait for members that gossip reports as down.
	Live func(ctx context.Context, req Req) []Result[Reply]
}

// New declares a query, and serves it with answer. Call it before the cluster runs, once for
// each name. Only nodes with the role may ask it. timeout bounds the wait for each member.
func New[Req, Reply any](c Cluster, name string, role Role, timeout time.Duration, answer func(context.Context, Req) (Reply, error)) *Query[Req, Reply] {
	m := serve(c, name, role, func(ctx context.Context, req Req, send func([]byte) error) error {
		reply, err := answer(ctx, req)
		if err != nil {
			return err
		}
		return sendReply(reply, send)
	})
	q := new(Query[Req, Reply])
	q.Ask = func(ctx context.Context, node state.NodeID, req Req) (none Reply, err error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		var reply Reply
		if node == c.ID() {
			reply, err = answer(ctx, req)
		} else {
			err = m.ask(ctx, node, req, &reply)
		}
		if err != nil {
			return none, err
		}
		return reply, nil
	}
	q.All = func(ctx context.Context, req Req) []Result[Reply] {
		return each(c, func(node state.NodeID) (Reply, error) { return q.Ask(ctx, node, req) })
	}
	q.Live = func(ctx context.Context, req Req) []Result[Reply] {
		return each(c, func(node state.NodeID) (none Reply, _ error) {
			if !c.Alive(node) {
				return none, ErrDown
			}
			return q.Ask(ctx, node, req)
		})
	}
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

func each[Reply any](c Cluster, ask func(state.NodeID) (Reply, error)) []Result[Reply] {
	members := c.View().Members()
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

func sendReply(reply any, send func([]byte) error) error {
	text, err := json.Marshal(reply)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(text, chunkSize) {
		if err := send(chunk); err != nil {
			return err
		}
	}
	return nil
}

// ask decodes another node's answer into the value that reply points to.
func (m method) ask(ctx context.Context, node state.NodeID, req, reply any) error {
	var text []byte
	err := m.call(ctx, node, req, func(chunk []byte) error {
		text = append(text, chunk...)
		if len(text) > maxReply {
			return fmt.Errorf("the reply to %s exceeds %d bytes", m.service, maxReply)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return json.Unmarshal(text, reply)
}
