// Package wasmhttp lets a Go function make HTTP requests from WebAssembly, which has no
// sockets:
//
//	client := &http.Client{Transport: wasmhttp.Transport()}
//
// It is separate from the SDK because net/http adds megabytes to a module.
package wasmhttp
