// Package loopback reserves loopback ports for tests.
//
// Listening on port 0 and closing the listener is racy, because the kernel can reassign
// the port before the test binds it. This package uses ports below the ephemeral range,
// with a lock per port that is shared by all test binaries on the machine.
package loopback

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"
)

// The range of ports to use. Linux's ephemeral range starts at 32768.
const (
	firstPort = 16000
	lastPort  = 31999
)

// next is the port to try next. Each binary starts at a random one.
var next = struct {
	sync.Mutex
	port int
}{port: firstPort + rand.IntN(lastPort-firstPort)}

// Address returns a loopback host:port that is free for both TCP and UDP. It stays
// reserved until the test ends.
func Address(t testing.TB) string {
	t.Helper()
	next.Lock()
	defer next.Unlock()
	for range lastPort - firstPort {
		next.port++
		if next.port > lastPort {
			next.port = firstPort
		}
		lock, err := net.Listen("unix", fmt.Sprintf("@covey-test-port-%d", next.port))
		if err != nil {
			continue // reserved by another test
		}
		address := fmt.Sprintf("127.0.0.1:%d", next.port)
		if !free(address) {
			_ = lock.Close()
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })
		return address
	}
	t.Fatal("no free port on loopback")
	return ""
}

// free reports whether address can be bound.
func free(address string) bool {
	// A child that is forked meanwhile would keep the port bound until it calls exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	return udp.Close() == nil
}
