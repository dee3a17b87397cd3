package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

// scrubLoop scrubs periodically. The first run is at a random time, so that nodes
// started together do not scrub together.
func (s *Store) scrubLoop(ctx context.Context) {
	for pause := rand.N(s.cfg.ScrubEvery); backoff.Sleep(ctx, pause); pause = s.cfg.ScrubEvery {
		if _, err := s.Scrub(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("scrub incomplete")
		}
	}
}

// Scrub verifies every local blob, reading at Config.ScrubRate, and returns the number
// of corrupt ones. It quarantines them, and repair replaces them.
func (s *Store) Scrub(ctx context.Context) (corrupt int, err error) {
	var errs []error
	for _, d := range s.digests(func(Digest, *entry) bool { return true }) {
		if ctx.Err() != nil {
			return corrupt, ctx.Err()
		}
		ok, err := s.scrubOne(ctx, d, s.cfg.ScrubRate)
		errs = append(errs, err)
		if !ok {
			corrupt++
		}
	}
	return corrupt, errors.Join(errs...)
}

// Verify is like Scrub at full speed, for the blobs that have not been written or scrubbed since
// a time. It starts no more after a second, and returns how many are left.
func (s *Store) Verify(ctx context.Context, since time.Time) (left int, _ error) {
	due := s.digests(func(_ Digest, e *entry) bool { return e.checked.Before(since) })
	for begun := time.Now(); len(due) > 0 && time.Since(begun) < fetchSlice; due = due[1:] {
		if _, err := s.scrubOne(ctx, due[0], math.MaxInt64); err != nil {
			return len(due), err
		}
	}
	return len(due), nil
}

// scrubOne reports whether d is intact or has been deleted. rate is in bytes per second.
func (s *Store) scrubOne(ctx context.Context, d Digest, rate int64) (ok bool, err error) {
	s.mu.Lock()
	e := s.entries[d]
	s.mu.Unlock()
	if e == nil {
		return true, nil
	}
	f, err := s.openFile(d, e)
	if unusable(err) {
		return false, nil
	}
	if err != nil {
		return true, err
	}
	defer func() { _ = f.Close() }()
	dropCache(f)
	err = checkFile(ctx, throttled(ctx, f, rate), d)
	switch {
	case err == nil:
		s.mu.Lock()
		defer s.mu.Unlock()
		e.checked = time.Now()
		return true, nil
	case ctx.Err() != nil:
		return true, ctx.Err()
	}
	_ = s.quarantine(d, e, fmt.Errorf("scrub: %w", err))
	return false, nil
}

// throttle reads at most rate bytes per second on average.
type throttle struct {
	ctx   context.Context
	file  *os.File
	rate  int64
	start time.Time
	done  int64
}

var _ io.Reader = (*throttle)(nil)

func throttled(ctx context.Context, f *os.File, rate int64) *throttle {
	return &throttle{ctx: ctx, file: f, rate: rate, start: time.Now()}
}

// Read reads and then sleeps as needed to stay within the rate.
func (t *throttle) Read(p []byte) (int, error) {
	n, err := t.file.Read(p)
	t.done += int64(n)
	due := time.Duration(float64(t.done) / float64(t.rate) * float64(time.Second))
	wait := due - time.Since(t.start)
	if wait > 0 && n > 0 && !backoff.Sleep(t.ctx, wait) {
		return n, t.ctx.Err()
	}
	return n, err
}
