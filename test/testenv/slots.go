package testenv

import (
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// nodesPerCPU is how many nodes may run at once for each processor. Nodes mostly wait for timers.
const nodesPerCPU = 12

// raceWeight is how many nodes one counts for under the race detector. Twelve such nodes saturate a
// processor, and then their pings and heartbeats time out.
const raceWeight = 3

// processors is read before FakeTime can lower it.
var processors = runtime.GOMAXPROCS(0)

// nodeSlots is shared by all test processes of one checkout.
var nodeSlots = sync.OnceValue(func() *slots {
	root, _ := os.Getwd() // without it, all checkouts share the slots
	for ; len(root) > 1; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}
	return &slots{name: fmt.Sprintf("%x", crc32.ChecksumIEEE([]byte(root))), size: nodesPerCPU * processors}
})

// Nodes declares that the test runs n nodes in all, and waits until the machine has room for them.
// Clusters would otherwise starve each other. The room is released when the test ends.
//
// Only a test's first call waits, so two growing clusters cannot block each other. Simulated
// nodes need no room.
func Nodes(t testing.TB, n int) {
	if raceDetector {
		n *= raceWeight
	}
	if !Simulated() {
		nodeSlots().take(t, n)
	}
}

// slots is a semaphore across processes. A slot is an abstract Unix socket, which belongs to no
// user and disappears with its process.
type slots struct {
	name string
	size int

	mu   sync.Mutex
	held map[string]int // by test name
}

// take raises the test's slots to n. If the test or a parent already has some, it takes only free ones.
func (s *slots) take(t testing.TB, n int) {
	n, waits := s.declare(t, min(n, s.size))
	// A test with slots may in turn wait for go test to let a subtest run, so the wait has a limit.
	deadline := time.Now().Add(Timeout)
	retry := func(try func() bool) {
		for !try() && waits && time.Now().Before(deadline) {
			time.Sleep(maxPollInterval)
		}
	}
	if waits {
		// Only the test at the door collects slots. Two that each had a part could wait forever.
		var door net.Listener
		retry(func() bool { door = s.lock("door"); return door != nil })
		if door != nil {
			defer door.Close()
		}
	}
	retry(func() bool {
		for i := 0; i < s.size && n > 0; i++ {
			if slot := s.lock(fmt.Sprint(i)); slot != nil {
				t.Cleanup(func() { _ = slot.Close() })
				n--
			}
		}
		return n <= 0
	})
}

// declare records that a test needs n slots. It returns how many it lacks, and whether it may wait.
func (s *slots) declare(t testing.TB, n int) (lacks int, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := t.Name()
	waits = true
	for holder := range s.held {
		waits = waits && !strings.HasPrefix(name+"/", holder+"/")
	}
	if s.held == nil {
		s.held = map[string]int{}
	}
	had, known := s.held[name]
	s.held[name] = max(had, n)
	if !known {
		t.Cleanup(func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.held, name)
		})
	}
	return n - had, waits
}

// lock returns nil if another test has the lock.
func (s *slots) lock(name string) net.Listener {
	l, _ := net.Listen("unix", "@covey-test-slot-"+s.name+"-"+name)
	return l
}
