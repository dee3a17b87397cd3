//go:build !wasip1

package wasmhttp

import "net/http"

// Transport returns http.DefaultTransport outside WebAssembly, so that tests run natively.
func Transport() http.RoundTripper { return http.DefaultTransport }
