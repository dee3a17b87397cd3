// Package covey is the SDK for functions written in Go. A function is a main package
// that calls [Serve], [ServeJSON] or [ServeStream]:
//
//	func main() {
//		covey.Serve(func(ctx context.Context, payload []byte) ([]byte, error) {
//			covey.Logger(ctx).Info("called", "bytes", len(payload))
//			return payload, nil
//		})
//	}
//
// The node starts the program, sends it calls over an inherited socket, and stops it
// when it is idle. An instance handles calls concurrently unless the function is
// deployed with a concurrency of 1. Package variables persist for the lifetime of the
// instance.
//
// With GOOS=wasip1 GOARCH=wasm, the same program builds as a WebAssembly module. Each
// call then gets a fresh instance: package variables are reset and [OnInit] functions
// run every time.
//
// To keep cold starts short, the package links no RPC framework. It prints the
// go-plugin handshake and then speaks the plugins/frame protocol. For a standard gRPC
// plugin, see plugins/grpcplugin. Runtimes use package runtimesdk.
package covey
