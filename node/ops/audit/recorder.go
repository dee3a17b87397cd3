// Package audit tells the audit log who is behind a request.
//
// The log is part of the replicated state, which records every control command itself. This
// package attaches the caller to those commands, and reports the actions that have no command:
// denials, reads of backups, and changes in the events group. It limits the rate of the first
// two, and holds them in memory until the cluster has committed them.
package audit

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// A node records a burst of one actor's attempts, and then one per interval.
	burst, interval = 20, 10 * time.Second
	// flushEvery limits the Raft writes that attempts can cause.
	flushEvery = time.Second
	// commitWait bounds the wait for one write.
	commitWait = 5 * time.Second
	// maxActors bounds the rate limiters. Further actors share one.
	maxActors = 4096
)

// Recorder writes audit records. Set its fields and call Run. It is safe for concurrent use,
// and a nil Recorder records nothing.
type Recorder struct {
	Propose func(context.Context, *clusterpb.Command) (*clusterpb.Result, error)
	// Node is this node's name, which tells its local token from those of the others.
	Node   string
	Now    func() time.Time
	Logger zerolog.Logger

	mu      sync.Mutex
	pending []*clusterpb.AuditRecord // at most state.MaxAuditBatch
	actors  map[string]*limiter
}

// limiter counts the records that exceed an actor's rate, and holds the latest of them.
type limiter struct {
	*rate.Limiter
	held  *clusterpb.AuditRecord
	count uint64
}

// Add queues a record, or counts it if its actor has exceeded the rate. It does not block.
func (c *Recorder) Add(r *clusterpb.AuditRecord) {
	if c == nil {
		return
	}
	r = state.CleanAuditRecord(r)
	r.TimeUnixMs = c.Now().UnixMilli()
	// A function keeps its limiter across versions. Denials cannot hide an actor's successes.
	key, _, _ := strings.Cut(r.GetActor().GetId(), ":")
	key += " " + r.GetOutcome()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.actors == nil {
		c.actors = map[string]*limiter{}
	}
	if c.actors[key] == nil && len(c.actors) >= maxActors {
		key = ""
	}
	l := c.actors[key]
	if l == nil {
		l = &limiter{Limiter: rate.NewLimiter(rate.Every(interval), burst)}
		c.actors[key] = l
	}
	l.held = r
	l.count++
	c.releaseLocked(l)
}

// releaseLocked queues the held record, with the number of those before it, if the limits allow.
func (c *Recorder) releaseLocked(l *limiter) {
	if l.held != nil && len(c.pending) < state.MaxAuditBatch && l.Allow() {
		l.held.Suppressed = l.count - 1
		c.pending = append(c.pending, l.held)
		l.held = nil
		l.count = 0
	}
}

// Run commits the queued records until ctx is done. It then makes one last attempt.
func (c *Recorder) Run(ctx context.Context) error {
	var batch *clusterpb.Command // keeps its id across retries
	for running := true; running; {
		running = backoff.Sleep(ctx, flushEvery)
		if !running {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), flushEvery)
			defer cancel()
		}
		if batch == nil {
			batch = c.nextBatch(!running)
		}
		if batch == nil {
			continue
		}
		if err := c.commit(ctx, batch); err == nil {
			batch = nil
		} else if !running {
			c.Logger.Warn().Err(err).Int("records", len(batch.GetRecordAudit().GetRecords())).Msg("audit records lost at shutdown")
		}
	}
	return nil
}

// nextBatch takes the queued records, or returns nil. The last batch ignores the rate.
func (c *Recorder) nextBatch(last bool) *clusterpb.Command {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, l := range c.actors {
		if last {
			l.SetLimit(rate.Inf)
		}
		c.releaseLocked(l)
		if l.held == nil && l.Tokens() >= burst {
			delete(c.actors, key)
		}
	}
	if len(c.pending) == 0 {
		return nil
	}
	batch := command(c.pending...)
	c.pending = nil
	return batch
}

func command(records ...*clusterpb.AuditRecord) *clusterpb.Command {
	return &clusterpb.Command{Id: ulid.Make().String(), Op: &clusterpb.Command_RecordAudit{RecordAudit: &clusterpb.RecordAudit{Records: records}}}
}

func (c *Recorder) commit(ctx context.Context, cmd *clusterpb.Command) error {
	ctx, cancel := context.WithTimeout(ctx, commitWait)
	defer cancel()
	result, err := c.Propose(ctx, cmd)
	if err != nil {
		return fmt.Errorf("commit audit records: %w", err)
	}
	return state.Refused(result)
}
