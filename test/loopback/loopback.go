// Package loopback reserves loopback ports for tests.
//
// Port 0 suits only a listener that outlives its clients. Once it is closed, the kernel can give
// its port to another test, which then answers in its place and counts a stranger's requests.
package loopback

import (
	"fmt"
	"testing"

	"github.com/covey-dev/covey/internal/freeport"
)

// Address returns a loopback host:port that is free for both TCP and UDP. No other test gets it
// until this one ends, so it refuses connections whenever this test does not listen on it.
func Address(t testing.TB) string {
	t.Helper()
	port, release, err := freeport.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return fmt.Sprintf("127.0.0.1:%d", port)
}
