// Command producer is a gRPC plugin that returns a JSON string of n bytes.
package main

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/hashicorp/go-plugin"

	"github.com/covey-dev/covey/plugins/grpcplugin"
)

type producer struct{}

func (producer) Invoke(_ context.Context, req *grpcplugin.Request) (*grpcplugin.Response, error) {
	var in struct{ N int }
	if err := json.Unmarshal(req.Payload, &in); err != nil {
		return nil, err
	}
	return &grpcplugin.Response{Payload: []byte(`"` + strings.Repeat("x", in.N-2) + `"`)}, nil
}

func main() {
	plugin.Serve(&plugin.ServeConfig{
		HandshakeConfig: grpcplugin.Handshake(),
		Plugins:         plugin.PluginSet{grpcplugin.Name: &grpcplugin.Plugin{Impl: producer{}}},
		GRPCServer:      grpcplugin.NewServer,
	})
}
