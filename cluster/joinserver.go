package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc"
)

// joinMessageMax limits a request to the join service. A usual one has less than 2 KiB.
const joinMessageMax = 32 << 10

// newJoinRPCServer returns the gRPC server that anyone may call, without a certificate. A client
// makes one call per connection. The peer port limits the number of these connections, their
// duration and their bytes, which also ends floods of HTTP/2 frames.
func newJoinRPCServer() *grpc.Server {
	return grpc.NewServer(
		grpc.Creds(peerCredentials{}),
		grpc.MaxRecvMsgSize(joinMessageMax), grpc.MaxSendMsgSize(messageMax),
		grpc.MaxConcurrentStreams(1), grpc.MaxHeaderListSize(2<<10),
		grpc.ReadBufferSize(0), grpc.WriteBufferSize(0), // crypto/tls has buffers
		grpc.ConnectionTimeout(5*time.Second),
		grpc.WaitForHandlers(true), // or a handler could write to the data directory after Close
		grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			res, err := h(ctx, req)
			return res, toStatus(err)
		}),
	)
}
