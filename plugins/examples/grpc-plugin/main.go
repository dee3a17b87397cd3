// Command grpc-plugin is a function written as a stock go-plugin gRPC plugin. It greets a
// visitor and, on request, uses the rest of the platform. See docs/guides/grpc-plugin.md.
//
//	covey deploy greeter plugins/examples/grpc-plugin
//	covey invoke greeter -d '{"name":"quail"}'
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"

	"github.com/covey-dev/covey/plugins/grpcplugin"
)

// input is the function's payload. Every field is optional.
type input struct {
	Name string `json:"name"`
	// Load reads the name from an item such as "table/visitors/last".
	Load string `json:"load"`
	// Via passes the greeting through another function.
	Via string `json:"via"`
	// Save writes the greeting to an item such as "bucket/cards/quail".
	Save string `json:"save"`
	// Send publishes the greeting to a source such as "queue/greetings".
	Send string `json:"send"`
	// SleepMS delays the response, to try out scaling and timeouts.
	SleepMS int `json:"sleep_ms"`
}

type greeter struct{ logger hclog.Logger }

func main() {
	logger := hclog.New(&hclog.LoggerOptions{JSONFormat: true})
	plugin.Serve(&plugin.ServeConfig{
		HandshakeConfig: grpcplugin.Handshake(),
		Plugins:         plugin.PluginSet{grpcplugin.Name: &grpcplugin.Plugin{Impl: greeter{logger}}},
		GRPCServer:      grpcplugin.NewServer,
		Logger:          logger,
	})
}

// Invoke returns a greeting.
func (g greeter) Invoke(ctx context.Context, req *grpcplugin.Request) (*grpcplugin.Response, error) {
	var in input
	if err := json.Unmarshal(req.Payload, &in); err != nil && len(req.Payload) > 0 {
		return nil, &grpcplugin.Error{Type: "InvalidInput", Message: err.Error()}
	}
	if in.Name != "" {
		g.logger.Info("greeting a visitor", "name", in.Name, "request_id", req.RequestId)
	}
	<-time.After(time.Duration(in.SleepMS) * time.Millisecond)
	greeting, err := greet(ctx, in)
	if err != nil {
		return nil, err
	}
	return &grpcplugin.Response{Payload: greeting, ContentType: "text/plain; charset=utf-8"}, nil
}

func greet(ctx context.Context, in input) (greeting []byte, err error) {
	name := []byte(cmp.Or(in.Name, "world"))
	if in.Load != "" {
		if name, err = grpcplugin.Get(ctx, in.Load); err != nil {
			return nil, err
		}
	}
	greeting = fmt.Appendf(nil, "Hello, %s!", name)
	if in.Via != "" {
		if greeting, err = grpcplugin.Invoke(ctx, in.Via, greeting); err != nil {
			return nil, err
		}
	}
	if in.Save != "" {
		if err := grpcplugin.Put(ctx, in.Save, greeting); err != nil {
			return nil, err
		}
	}
	if in.Send != "" {
		err = grpcplugin.Send(ctx, in.Send, greeting)
	}
	return greeting, err
}
