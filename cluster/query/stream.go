package query

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/covey-dev/covey/cluster/state"
)

// Stream is a question whose answer is a sequence of items, each of at most 4 MiB as JSON. It is
// safe for concurrent use.
type Stream[Req, Item any] struct {
	method
	answer func(context.Context, Req, func(Item) error) error
}

// NewStream is like [New] for a stream. answer passes the items to send, one at a time.
func NewStream[Req, Item any](c Cluster, name string, role Role, answer func(ctx context.Context, req Req, send func(Item) error) error) *Stream[Req, Item] {
	return &Stream[Req, Item]{answer: answer, method: serve(c, name, role, func(ctx context.Context, req Req, send func([]byte) error) error {
		return answer(ctx, req, func(item Item) error {
			text, err := json.Marshal(item)
			if err != nil {
				return err
			}
			return send(text)
		})
	})}
}

// Read passes one member's items to receive. It blocks until they end, receive fails or ctx is done.
func (s *Stream[Req, Item]) Read(ctx context.Context, node state.NodeID, req Req, receive func(Item) error) error {
	if node == s.cluster.ID() {
		return s.answer(ctx, req, receive)
	}
	return s.call(ctx, node, req, func(text []byte) error {
		var item Item
		if err := json.Unmarshal(text, &item); err != nil {
			return err
		}
		return receive(item)
	})
}

// method is a gRPC method that takes a request as JSON, and returns a stream of byte strings.
type method struct {
	cluster Cluster
	service string
}

func serve[Req any](c Cluster, name string, role Role, answer func(context.Context, Req, func([]byte) error) error) method {
	m := method{c, "covey.query." + name}
	handler := func(_ any, stream grpc.ServerStream) error {
		var in wrapperspb.BytesValue
		if err := stream.RecvMsg(&in); err != nil {
			return err
		}
		var req Req
		if err := json.Unmarshal(in.GetValue(), &req); err != nil {
			return fmt.Errorf("decode %s: %w", m.service, err)
		}
		return answer(stream.Context(), req, func(part []byte) error { return stream.SendMsg(wrapperspb.Bytes(part)) })
	}
	c.RegisterService(&grpc.ServiceDesc{ServiceName: m.service, Streams: []grpc.StreamDesc{{StreamName: "Ask", Handler: handler, ServerStreams: true}}}, nil)
	c.Require(role, "/"+m.service+"/Ask")
	return m
}

func (m method) call(ctx context.Context, node state.NodeID, req any, receive func([]byte) error) error {
	ctx, cancel := context.WithCancel(ctx) // ends the stream
	defer cancel()
	text, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("encode %s: %w", m.service, err)
	}
	conn, err := m.cluster.ReadyConn(ctx, node)
	if err != nil {
		return err
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+m.service+"/Ask")
	if err == nil {
		err = stream.SendMsg(wrapperspb.Bytes(text))
	}
	for err == nil {
		var part wrapperspb.BytesValue
		if err = stream.RecvMsg(&part); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = receive(part.GetValue())
		}
	}
	return err
}
