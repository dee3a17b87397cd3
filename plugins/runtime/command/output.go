package command

import (
	"sync"
	"time"

	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// serverOutput logs a server's stdout and stderr. A line is attributed to a call only
// if it carries the request id.
type serverOutput struct {
	mu     sync.Mutex
	stderr *stdio.Stderr
	timer  *time.Timer // logs the last line if no other follows
}

// flushAfter is how long the last line is held back in case it turns out to be the
// structured error of a failed start.
const flushAfter = 100 * time.Millisecond

// Write logs whole lines. The last one is logged a little later.
func (o *serverOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.timer == nil {
		o.timer = time.AfterFunc(flushAfter, o.flush)
	} else {
		o.timer.Reset(flushAfter)
	}
	return o.stderr.Write(p)
}

func (o *serverOutput) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stderr.Flush()
}

// failure builds an error from the most recent output.
func (o *serverOutput) failure(typ, what string) *covey.Error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.stderr.Failure(typ, what)
}
