// Package leak checks for leaked goroutines in packages whose tests run gossip.
package leak

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// timeout is how long goroutines may take to exit after the last test. memberlist
// cannot wait for its own, and a running probe lasts until its timeout, which a poor
// health score extends.
const timeout = 15 * time.Second

// RunMain runs a package's tests, and returns an exit code that also reports leaked
// goroutines. Call it from TestMain.
func RunMain(m *testing.M) int {
	code := m.Run()
	for start := time.Now(); code == 0; {
		err := goleak.Find()
		if err == nil {
			break
		}
		if time.Since(start) > timeout {
			fmt.Fprintf(os.Stderr, "leaked goroutines: %v\n", err)
			code = 1
		}
	}
	return code
}
