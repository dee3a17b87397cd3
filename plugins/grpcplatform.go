package plugins

import (
	"crypto/rand"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/net/netutil"
	"google.golang.org/grpc"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/grpcplugin/functionpb"
)

// maxPlatformConns bounds a plugin's connections to the node. Each gets an equal share of
// maxHostCalls, and further connections and calls wait in the plugin.
const maxPlatformConns = 4

// platformServer serves the host calls of one gRPC plugin. It has a socket of its own,
// because only Go has a library for go-plugin's broker.
type platformServer struct {
	reserve   frame.ReserveFunc
	receiving sync.Mutex // held while a request of unknown size is read
	host      HostHandler
	address   string
	server    *grpc.Server
	wg        sync.WaitGroup
}

// servePlatform listens in the instance's directory until stop.
func servePlatform(cfg ConnConfig, tempDir, instanceDir string) (*platformServer, error) {
	// Without a mount namespace, another instance could connect to a name that it can guess.
	path := filepath.Join(instanceDir, rand.Text()[:20])
	listener, err := listenForInstance(filepath.Join(tempDir, "s"), path)
	if err != nil {
		return nil, err
	}
	s := &platformServer{host: cfg.Host, reserve: cfg.Reserve, address: "unix:" + path, server: grpc.NewServer(
		grpc.ForceServerCodecV2(newBoundedCodec()),
		grpc.MaxRecvMsgSize(cfg.MaxBody+maxMetadata),
		grpc.MaxHeaderListSize(maxMetadata),
		grpc.MaxConcurrentStreams(maxHostCalls/maxPlatformConns),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.WaitForHandlers(true),
	)}
	// A unary handler would run only after gRPC has buffered the request.
	s.server.RegisterService(&grpc.ServiceDesc{
		ServiceName: functionpb.PlatformService_ServiceDesc.ServiceName,
		Streams:     []grpc.StreamDesc{{StreamName: "Call", Handler: s.serve}},
	}, nil)
	s.wg.Go(func() { _ = s.server.Serve(netutil.LimitListener(listener, maxPlatformConns)) })
	return s, nil
}

// stop cancels the running calls and waits for them.
func (s *platformServer) stop() {
	s.server.Stop()
	s.wg.Wait()
}

// serve handles PlatformService.Call. gRPC does not reveal a message's size in advance,
// so a plugin's requests are read one at a time and then charged.
func (s *platformServer) serve(_ any, stream grpc.ServerStream) error {
	req := new(functionpb.CallRequest)
	s.receiving.Lock()
	err := stream.RecvMsg(req)
	s.receiving.Unlock()
	if err != nil {
		return err
	}
	if s.reserve != nil {
		release, err := s.reserve(frame.HostCallRequest, nil, int64(proto.Size(req))+frame.CallMemory)
		if err != nil {
			return stream.SendMsg(callFailure(&frame.Refusal{Code: frame.RefusedBusy, Message: err.Error()}))
		}
		defer release()
	}
	return s.call(stream, req)
}

// call runs the host handler for one request and sends the response.
func (s *platformServer) call(stream grpc.ServerStream, req *functionpb.CallRequest) error {
	ctx := stream.Context()
	if s.host == nil {
		return stream.SendMsg(callFailure(&frame.Refusal{Code: frame.RefusedBusy, Message: "this host serves no platform calls"}))
	}
	call := &HostCall{Body: req.GetPayload(), HostRequest: frame.HostRequest{
		RequestID: req.GetRequestId(), Op: req.GetOperation(), Target: req.GetTarget(),
		ContentType: req.GetContentType(), Attributes: attributeList(req.GetAttributes()),
	}}
	if deadline, ok := ctx.Deadline(); ok {
		call.Remaining = time.Until(deadline)
	}
	reply, err := s.host(ctx, call)
	if err != nil {
		return stream.SendMsg(callFailure(err))
	}
	resp := &functionpb.CallResponse{Payload: reply.Body, ContentType: validText(reply.ContentType), Attributes: attributeMap(reply.Attributes)}
	if reply.Release != nil {
		defer reply.Release()
	}
	return stream.SendMsg(resp)
}

func callFailure(err error) *functionpb.CallResponse {
	f := failure(err)
	if errors.Is(err, ErrNotStarted) {
		f = &frame.Failure{Type: "Refused", Message: err.Error()}
	}
	return &functionpb.CallResponse{Error: &functionpb.Error{
		Type: validText(f.Type), Message: validText(f.Message), Stack: validText(f.Stack), Unhandled: f.Kind == frame.KindUnhandled,
	}}
}
