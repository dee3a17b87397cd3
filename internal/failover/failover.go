// Package failover connects to the first of several hosts that works.
//
// A machine that has lost its power refuses nothing: its packets vanish, and an attempt lasts until
// its timeout. So, as in Happy Eyeballs (RFC 8305), a slow attempt only gets a head start on the next one.
package failover

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// headStart is how long an attempt runs before the next host is tried beside it.
const headStart = 300 * time.Millisecond

// Hosts is a list of equivalent hosts that remembers which one worked last. It is safe for concurrent use.
type Hosts[H any] struct {
	all  []H
	last atomic.Int64 // an index of all
}

// NewHosts returns a list of at least one host.
func NewHosts[H any](all ...H) *Hosts[H] { return &Hosts[H]{all: all} }

// Len returns the number of hosts.
func (h *Hosts[H]) Len() int { return len(h.all) }

// Connect returns the result of the first call of try that succeeds. It begins with the host that worked
// last, and goes on to the next whenever an attempt fails or has had its head start.
//
// The context of every attempt ends when Connect returns, and try must then return soon. If such a late
// attempt succeeds, its result goes to discard. If all attempts fail, the error wraps each of their errors.
func Connect[H, C any](ctx context.Context, hosts *Hosts[H], try func(context.Context, H) (C, error), discard func(C)) (C, error) {
	type outcome struct {
		host int
		conn C
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan outcome)
	returned := make(chan struct{})
	defer close(returned)
	attempt := func(host int) {
		conn, err := try(ctx, hosts.all[host])
		select {
		case outcomes <- outcome{host, conn, err}:
		case <-returned:
			if err == nil {
				discard(conn)
			}
		}
	}

	first := int(hosts.last.Load())
	var failed failures
	for started := 0; ; {
		var next <-chan time.Time
		if started == 0 || started < hosts.Len() && ctx.Err() == nil {
			go attempt((first + started) % hosts.Len())
			started++
			next = time.After(headStart)
		}
		if len(failed) == started {
			var none C
			return none, failed.err()
		}
		select {
		case <-next:
		case o := <-outcomes:
			if o.err == nil {
				hosts.last.Store(int64(o.host))
				return o.conn, nil
			}
			failed = append(failed, o.err)
		}
	}
}

// failures holds the errors of the attempts, the earliest first. Unlike errors.Join, it prints one line.
type failures []error

func (f failures) err() error {
	if len(f) == 1 {
		return f[0]
	}
	return f
}

func (f failures) Error() string {
	texts := make([]string, len(f))
	for i, err := range f {
		texts[i] = err.Error()
	}
	return strings.Join(slices.Compact(texts), "; ")
}

func (f failures) Unwrap() []error { return f }
