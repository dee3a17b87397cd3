package client_test

import (
	"strings"
	"testing"
)

// cluster/pki tests the client against a cluster's real certificates.

func TestOnlyLoopbackDefaultsToPlainHTTP(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"127.0.0.2:1": "http", "[::1]:1": "http", "localhost:1": "http", "http://10.0.0.7:1": "http",
		"10.0.0.7:1": "https", "node-1": "https", "localhost.example:1": "https", "127.0.0.1.example:1": "https", "https://localhost:1": "https",
	} {
		if got := connect(t, nil, address).Addresses()[0]; !strings.HasPrefix(got, want+"://") {
			t.Errorf("%s became %s, want %s", address, got, want)
		}
	}
}
