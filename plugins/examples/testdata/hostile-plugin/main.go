// Command hostile-plugin is a gRPC plugin that misbehaves for the executor's tests. The
// variable MODE selects how it starts, and a call's payload selects what the call does.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/covey-dev/covey/plugins/grpcplugin"
)

func main() {
	config := &plugin.ServeConfig{
		HandshakeConfig: grpcplugin.Handshake(),
		Plugins:         plugin.PluginSet{grpcplugin.Name: &grpcplugin.Plugin{Impl: function{}}},
		GRPCServer:      grpcplugin.NewServer,
	}
	socket := os.Getenv(plugin.EnvUnixSocketDir) + "/s"
	switch mode := os.Getenv("MODE"); mode {
	case "":
		fmt.Print("half a line")
	case "cookie":
		config.MagicCookieValue = "hello"
	case "version":
		config.ProtocolVersion = 7
	case "netrpc":
		config.GRPCServer = nil
	case "handshake":
		must(os.Symlink(os.Getenv("VICTIM"), socket))
		fmt.Println(os.ExpandEnv(os.Getenv("LINE")))
		hang()
	default:
		serveByHand(socket, mode)
	}
	plugin.Serve(config)
	hclog.Default().Info("shut down")
}

type function struct{}

func (function) Invoke(ctx context.Context, req *grpcplugin.Request) (*grpcplugin.Response, error) {
	resp := &grpcplugin.Response{Payload: req.Payload, ContentType: req.ContentType, Attributes: req.Attributes, Status: 201}
	switch string(req.Payload) {
	case "describe":
		_, bounded := ctx.Deadline()
		resp.Payload = fmt.Append(nil, req.RequestId+" ", req.Attempt, bounded, req.DeadlineUnixMs > time.Now().UnixMilli())
	case "environment":
		resp.Payload = []byte(strings.Join(os.Environ(), "\n"))
	case "log":
		hclog.New(&hclog.LoggerOptions{JSONFormat: true}).Warn("as JSON")
		hclog.Default().Error("as text")
		fmt.Fprintln(hclog.DefaultOutput, `{"@message":1}`)
		fmt.Println("to stdout")
		fmt.Fprintln(os.Stderr, "to stderr")
	case "error":
		return nil, &grpcplugin.Error{Type: "NoNest", Message: "not UTF-8: \xff"}
	case "panic":
		panic("fell")
	case "exit":
		os.Exit(7)
	case "hang":
		fmt.Println("hanging")
		hang()
	case "huge payload":
		resp.Payload = make([]byte, 7<<20)
	case "huge platform call":
		err := grpcplugin.Put(ctx, "bucket/a/b", make([]byte, 7<<20))
		return nil, &grpcplugin.Error{Type: status.Code(err).String()}
	case "many attributes":
		resp.Attributes = map[string]string{}
		for i := range 20_000 {
			resp.Attributes[strconv.Itoa(i)] = ""
		}
	}
	return resp, nil
}

// serveByHand replaces go-plugin's own services. In the mode "bare" they are missing, and
// in the other modes they never return.
func serveByHand(socket, mode string) {
	listener, err := net.Listen("unix", socket)
	must(err)
	fmt.Printf("1|1|unix|%s|grpc\n", socket)
	var flooded sync.WaitGroup
	switch mode {
	case "deaf":
		hang()
	case "flood":
		flooded.Add(3)
		go flood(&flooded, func(b []byte) { _, _ = os.Stdout.Write(b) })
		go flood(&flooded, func(b []byte) { _, _ = os.Stderr.Write(b) })
	}
	services := grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		fmt.Fprintln(os.Stderr, method)
		switch {
		case mode == "bare":
			return status.Error(codes.Unimplemented, method)
		case strings.Contains(method, "GRPCBroker"):
			for id := uint64(1); stream.SendMsg(message(id, "unix", os.Getenv("VICTIM"))) == nil; id++ {
			}
		case strings.Contains(method, "GRPCStdio") && mode == "flood":
			flood(&flooded, func(b []byte) { _ = stream.SendMsg(message(1, string(b))) })
		case strings.Contains(method, "GRPCStdio"):
			_ = stream.SendMsg(message(1, strings.Repeat("x", 1<<20)))
			<-stream.Context().Done()
			fmt.Fprintln(os.Stderr, "huge output rejected")
		}
		hang()
		return nil
	})
	afterFlood := grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		flooded.Wait()
		return next(ctx, req)
	})
	server := grpc.NewServer(services, afterFlood)
	must((&grpcplugin.Plugin{Impl: function{}}).GRPCServer(nil, server))
	must(server.Serve(listener))
}

// flood writes one endless line, and reports when 16 MiB of it are out.
func flood(flooded *sync.WaitGroup, write func([]byte)) {
	chunk := []byte(strings.Repeat("x", 8<<10))
	for sent := 0; ; sent += len(chunk) {
		if sent == 16<<20 {
			flooded.Done()
		}
		write(chunk)
	}
}

// message encodes a number followed by strings, which is the shape of go-plugin's internal
// StdioData and ConnInfo.
func message(number uint64, texts ...string) *emptypb.Empty {
	b := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), number)
	for i, text := range texts {
		b = protowire.AppendString(protowire.AppendTag(b, protowire.Number(i+2), protowire.BytesType), text)
	}
	m := new(emptypb.Empty)
	m.ProtoReflect().SetUnknown(b)
	return m
}

func hang() { <-time.After(24 * time.Hour) }

func must(err error) {
	if err != nil {
		panic(err)
	}
}
