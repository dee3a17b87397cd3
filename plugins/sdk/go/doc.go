// Package covey is the SDK for functions written in Go. A function is a main package that calls one of
// [Serve], [ServeJSON] and [ServeStream]:
//
//	func main() {
//		covey.Serve(func(ctx context.Context, payload []byte) ([]byte, error) {
//			covey.Logger(ctx).Info("called", "bytes", len(payload))
//			return payload, nil
//		})
//	}
//
// The node starts the program, sends it calls over a socket that it inherits, and stops it when it has been
// idle. One instance gets one call at a time unless the function was deployed with a higher concurrency; state in
// package variables lives as long as the instance.
//
// Compiled with GOOS=wasip1 GOARCH=wasm, the same program is a WebAssembly module, of which each call gets a fresh
// instance: package variables last for one call, and OnInit's functions run before each.
//
// A cold start waits for this package, so it links no RPC framework and does little before the first call:
// it prints go-plugin's handshake and then speaks plugins/frame. For a stock gRPC plugin, see plugins/grpcplugin.
package covey
