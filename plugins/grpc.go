package plugins

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/grpcplugin"
	"github.com/covey-dev/covey/plugins/grpcplugin/functionpb"
)

const (
	// maxControlMessage bounds the messages of go-plugin's own services, which it would let
	// grow to 2 GiB. plugin.Serve sends output in pieces of 1 KiB.
	maxControlMessage = 16 << 10
	// streamWindow and connWindow fix HTTP/2's flow control, which would otherwise grow
	// until each stream may buffer 16 MiB.
	streamWindow, connWindow = 64 << 10, 1 << 20
)

var errDisconnected = errors.New("the plugin's gRPC connection is closed")

// grpcConn carries calls to a stock plugin through go-plugin's gRPC client. It connects
// once: an instance that loses its connection is replaced.
type grpcConn struct {
	cfg      ConnConfig
	socket   net.Conn
	client   *grpc.ClientConn
	function functionpb.FunctionServiceClient
	platform *platformServer

	dialed atomic.Bool // gRPC has taken the socket
	calls  sync.WaitGroup

	mu   sync.Mutex // orders new calls and the closing of done
	done chan struct{}
}

var _ protocol = (*grpcConn)(nil)

func newGRPCConn(cfg ConnConfig) *grpcConn {
	cfg.MaxBody = cmp.Or(cfg.MaxBody, defaultMaxBody)
	return &grpcConn{cfg: cfg, done: make(chan struct{})}
}

// dialOptions override those of go-plugin, which trusts its plugins.
func (c *grpcConn) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(c.dial),
		grpc.WithIdleTimeout(0),
		grpc.WithStreamInterceptor(onlyStdio),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxControlMessage)),
		grpc.WithMaxHeaderListSize(maxMetadata),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
	}
}

// onlyStdio keeps go-plugin from opening its broker stream, on which every message from
// the plugin would cost the node a goroutine or a map entry.
func onlyStdio(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if method != "/plugin.GRPCStdio/StreamStdio" {
		return nil, status.Error(codes.Unimplemented, "the node does not use "+method)
	}
	stream, err := open(ctx, desc, conn, method, opts...)
	if err != nil {
		// With any other code, go-plugin would abandon conn without closing it.
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return stream, nil
}

// dial hands gRPC the socket that open has checked.
func (c *grpcConn) dial(context.Context, string) (net.Conn, error) {
	if c.socket == nil || c.dialed.Swap(true) {
		c.markDone()
		return nil, errDisconnected
	}
	return &watchedConn{Conn: c.socket, closed: c.markDone}, nil
}

// watchedConn reports a failed or closed connection before gRPC fails the calls on it.
// That tells a crash from an error status that the plugin sent.
type watchedConn struct {
	net.Conn
	closed func()
}

func (w *watchedConn) Write(b []byte) (int, error) {
	n, err := w.Conn.Write(b)
	if err != nil {
		w.closed()
	}
	return n, err
}

func (w *watchedConn) Close() error {
	w.closed()
	return w.Conn.Close()
}

// open connects to the socket that the handshake names and dispenses the function.
func (c *grpcConn) open(ctx context.Context, client *plugin.Client, r *sandboxRunner) (err error) {
	h := r.handshake
	dir := r.process.Dir()
	path := filepath.Clean(h.address)
	if h.network != "unix" || filepath.Dir(path) != dir {
		return handshakeError("the plugin listens on %s address %.200q; listen on a Unix socket directly in $%s", h.network, h.address, SocketDirKey)
	}
	if c.socket, err = dialInstance(ctx, path); err != nil {
		return handshakeError("connect to the plugin: %.300v; listen on the socket before printing the handshake", err)
	}
	if c.platform, err = servePlatform(c.cfg, r.tempDir, dir); err != nil {
		return fmt.Errorf("serve platform calls: %w", err)
	}
	// Client waits for the plugin's HTTP/2 preface and takes no context.
	defer context.AfterFunc(ctx, func() { _ = c.socket.Close() })()
	rpc, err := client.Client()
	if err != nil {
		return fmt.Errorf("connect to the plugin: %w", err)
	}
	c.client = rpc.(*plugin.GRPCClient).Conn
	if isClosed(c.done) {
		return handshakeError("the plugin does not respond on its socket; serve gRPC there, without TLS")
	}
	function, err := rpc.Dispense(grpcplugin.Name)
	if err != nil {
		return fmt.Errorf("dispense the function: %w", err)
	}
	c.function = function.(functionpb.FunctionServiceClient)
	return nil
}

// Invoke runs one call. The owner must kill the instance once call.Remaining has passed.
//
// The RPC outlives a canceled ctx. gRPC never tells a client when a canceled handler has
// returned, so canceling it would let the handler run on beside the next call, with no timeout.
func (c *grpcConn) Invoke(ctx context.Context, call *Call) (*Result, error) {
	if len(call.Body) > c.cfg.MaxBody {
		return nil, fmt.Errorf("%w: %w: body of %d bytes, %d allowed", ErrNotStarted, frame.ErrTooLarge, len(call.Body), c.cfg.MaxBody)
	}
	deadline := time.Now().Add(call.Remaining)
	req := &functionpb.InvokeRequest{
		Payload: bytes.Clone(call.Body), ContentType: validText(call.ContentType), Attributes: attributeMap(call.Attributes),
		RequestId: validText(call.RequestID), DeadlineUnixMs: deadline.UnixMilli(), Attempt: call.Attempt,
		Trace: validText(call.Trace), PlatformAddress: c.platform.address,
	}
	var reply *Result
	var err error
	settled := make(chan struct{})
	if !c.startCall(func() {
		defer close(settled)
		reply, err = c.invoke(req, deadline)
	}) {
		return nil, &ExitError{Cause: fmt.Errorf("%w: %w", ErrNotStarted, errDisconnected)}
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	if call.RunToEnd {
		ctx = context.WithoutCancel(ctx)
	}
	select {
	case <-settled:
		return reply, err
	case <-timer.C:
		return nil, frame.Canceled(context.DeadlineExceeded, nil) // the RPC ends now, whatever its handler does
	case <-ctx.Done():
		return nil, frame.Canceled(context.Cause(ctx), settled)
	}
}

// startCall runs call on a goroutine that Close waits for, unless the connection is lost.
func (c *grpcConn) startCall(call func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isClosed(c.done) {
		return false
	}
	c.calls.Go(call)
	return true
}

func (c *grpcConn) invoke(req *functionpb.InvokeRequest, deadline time.Time) (*Result, error) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	began := time.Now()
	var header metadata.MD
	resp, err := c.function.Invoke(ctx, req, grpc.Header(&header), grpc.ForceCodecV2(newBoundedCodec()), grpc.MaxCallRecvMsgSize(c.cfg.MaxBody+maxMetadata))
	if !time.Now().Before(deadline) {
		// The handler may still be running, so the call lasts until the owner kills the instance.
		<-c.done
		err = errDisconnected
	}
	switch failure := resp.GetError(); {
	case err != nil && isClosed(c.done):
		return nil, &ExitError{Cause: errDisconnected}
	case status.Code(err) == codes.ResourceExhausted && len(header) > 0:
		// gRPC has refused a response that had begun. A plugin's own status with that code comes without a header.
		return nil, ResponseTooLarge(int64(c.cfg.MaxBody))
	case err != nil:
		s := status.Convert(err)
		return nil, &FunctionError{Type: s.Code().String(), Message: s.Message(), Unhandled: true}
	case failure != nil:
		return nil, reported(&FunctionError{
			Type: cmp.Or(failure.GetType(), "Error"), Message: failure.GetMessage(), Stack: failure.GetStack(), Unhandled: failure.GetUnhandled(),
			Final: failure.GetFinal(), RetryAfter: time.Duration(min(failure.GetRetryAfterMs(), math.MaxInt32)) * time.Millisecond,
		})
	case len(resp.GetPayload()) > c.cfg.MaxBody:
		return nil, ResponseTooLarge(int64(c.cfg.MaxBody))
	}
	reply := &Result{Body: resp.GetPayload()}
	reply.ContentType = resp.GetContentType()
	reply.Attributes = attributeList(resp.GetAttributes())
	reply.Status = uint16(min(resp.GetStatus(), math.MaxUint16))
	reply.Stats.Run = time.Since(began)
	return reply, nil
}

// Ping runs go-plugin's health check, with the deadline that go-plugin's Ping lacks.
func (c *grpcConn) Ping(ctx context.Context) error {
	resp, err := grpc_health_v1.NewHealthClient(c.client).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: plugin.GRPCServiceName})
	switch code := status.Code(err); {
	case code == codes.Unimplemented, code == codes.NotFound:
		return nil // The plugin has no health service, but it responded.
	case err != nil:
		return fmt.Errorf("ping: %w", err)
	case resp.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING:
		return fmt.Errorf("the plugin reports %v", resp.GetStatus())
	}
	return nil
}

// Done is closed when the connection is lost.
func (c *grpcConn) Done() <-chan struct{} { return c.done }

func (c *grpcConn) markDone() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !isClosed(c.done) {
		close(c.done)
	}
}

// disconnect immediately fails every RPC, including go-plugin's own.
func (c *grpcConn) disconnect() {
	c.markDone()
	// The socket goes first, or gRPC would wait for a plugin that has stopped reading.
	if c.socket != nil {
		_ = c.socket.Close()
	}
	if c.client != nil {
		_ = c.client.Close()
	}
}

// Close disconnects and waits for the calls in both directions.
func (c *grpcConn) Close() error {
	c.disconnect()
	if c.platform != nil {
		c.platform.stop()
	}
	c.calls.Wait()
	return nil
}
