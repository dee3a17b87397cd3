package blob

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// fetchBatch is the number of blobs that repair gives a node at a time, and fetchConcurrency
	// how many of them the node copies at once.
	fetchBatch, fetchConcurrency = 256, 16
	// fetchSlice is how long a node goes on starting the copies of a batch. The batch fails if none has moved
	// for fetchStall, which leaves the node time to try its other sources.
	fetchSlice, fetchStall = time.Second, 2 * time.Minute
	// After each batch a node rests for 1/restFraction of the time that it took, so that repair
	// leaves a quarter of any link and disk to calls.
	restFraction = 3
	// progressEvery is the shortest interval between counts while nodes are copying.
	progressEvery = time.Second
)

// repair is one node's part of the repair. Store.mu guards it.
type repair struct {
	// todo has the blobs with the fewest replicas first.
	todo    []Digest
	running bool
	copied  int
	failure string
}

// Repair keeps taking a census and having nodes fetch the replicas that they lack, until ctx is
// done. Run it on one node at a time; more would only repeat each other's work.
func (s *Store) Repair(ctx context.Context) {
	var workers sync.WaitGroup
	defer func() {
		workers.Wait()
		s.census.Store(nil) // what happens until the next call is unknown
		s.mu.Lock()
		defer s.mu.Unlock()
		clear(s.repairs)
	}()
	for failures := 0; ; {
		c := s.census.Load()
		err := error(nil)
		if c == nil || !c.settled || time.Since(c.begun) >= remoteCensusAge {
			c, err = s.count(ctx)
		}
		wait := backoff.Delay(progressEvery, s.cfg.RepairEvery, failures)
		rest := 50 * time.Millisecond
		failures++
		if err != nil {
			s.log.Debug().Err(err).Msg("repair postponed")
		} else {
			// Counting takes at most a fifth of the time during a repair, and a twentieth otherwise.
			failures = 0
			rest = max(rest, 4*c.took)
			wait = max(s.cfg.RepairEvery, 20*c.took)
			if s.assign(ctx, c, &workers) {
				wait = progressEvery
			}
			for _, since := range c.unreachable {
				if due := since.Add(s.cfg.ReplaceAfter); due.After(c.begun) {
					wait = min(wait, time.Until(due))
				}
			}
		}
		if !backoff.Sleep(ctx, rest) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-time.After(wait - rest):
		}
	}
}

// assign replaces the nodes' work with that of a census, and reports whether any are making progress.
func (s *Store) assign(ctx context.Context, c *census, workers *sync.WaitGroup) (busy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	copied := 0
	for node, r := range s.repairs {
		if c.work[node] == nil {
			r.todo = nil
			r.failure = ""
		}
		copied += r.copied
	}
	if len(c.work) == 0 && copied > 0 {
		s.log.Info().Int("count", copied).Msg("blobs repaired")
		for _, r := range s.repairs {
			r.copied = 0
		}
	}
	for node, lists := range c.work {
		if s.repairs[node] == nil {
			s.repairs[node] = new(repair)
		}
		r := s.repairs[node]
		r.todo = slices.Concat(lists[:]...)
		busy = busy || r.failure == "" && !c.roster.remote
		if !r.running {
			r.running = true
			workers.Go(func() { s.drive(ctx, node, r) })
		}
	}
	return busy
}

// drive hands a node its work in batches.
func (s *Store) drive(ctx context.Context, node string, r *repair) {
	for progress := false; ; {
		s.mu.Lock()
		batch := r.todo[:min(len(r.todo), fetchBatch)]
		r.todo = r.todo[len(batch):]
		r.running = len(batch) > 0
		s.mu.Unlock()
		if len(batch) == 0 {
			if progress {
				s.Wake()
			}
			return
		}
		for len(batch) > 0 {
			begun := time.Now()
			got, err := s.fetchOn(ctx, node, batch)
			if err != nil {
				got.Failure = err.Error()
			}
			s.mu.Lock()
			if got.Failure != "" && r.failure == "" && ctx.Err() == nil {
				progress = true // another node can stand in
				s.log.Warn().Str("peer", node).Str("reason", got.Failure).Msg("failed to repair blobs")
			}
			r.copied = r.copied + got.Copied
			r.failure = got.Failure
			progress = progress || got.Copied > 0
			batch = batch[min(max(got.Tried, 0), len(batch)):]
			if got.Tried <= 0 {
				batch = nil
				r.todo = nil
			}
			s.mu.Unlock()
			backoff.Sleep(ctx, min(time.Since(begun), 10*fetchSlice)/restFraction)
		}
	}
}

func (s *Store) fetchOn(ctx context.Context, node string, digests []Digest) (Fetched, error) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for before := int64(-1); backoff.Sleep(ctx, fetchStall); {
			now := bytesOn(ctx, s, node, digests)
			if now == before {
				return
			}
			before = now
		}
	})
	if node == s.cfg.Self {
		return s.ServeFetch(ctx, digests), nil
	}
	return s.cfg.Transport.Fetch(ctx, node, digests)
}

// bytesOn returns how much of some blobs a node has, as far as it answers.
func bytesOn(ctx context.Context, s *Store, node string, digests []Digest) (sum int64) {
	for _, d := range digests {
		if node == s.cfg.Self {
			sum += s.ServeFind(d).Bytes
			continue
		}
		asking, cancel := context.WithTimeout(ctx, s.cfg.StallTimeout)
		has, err := s.cfg.Transport.Find(asking, node, d)
		cancel()
		if err != nil {
			return 0
		}
		sum += has.Bytes
	}
	return sum
}

// failing reports whether a node's last batch of repairs has failed.
func (s *Store) failing(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.repairs[node] != nil && s.repairs[node].failure != ""
}

// withProgress adds the state of the repair to a census.
func (s *Store) withProgress(c Census) Census {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, r := range s.repairs {
		c.Copied += r.copied
		if r.failure != "" {
			c.Failing = node
			c.Failure = fmt.Sprintf("%.300s", r.failure)
		}
	}
	return c
}

// Fetched is the result of a batch of repairs.
type Fetched struct {
	// Tried is how many blobs from the start of the batch the node has dealt with. It has
	// Copied some of them, and already had others.
	Tried, Copied int
	// Failure says why one failed, if any did.
	Failure string
}

// ServeFetch is the server side of Transport.Fetch. It copies several blobs at once, and starts no
// more after a second or once the disk is full. With a remote store, it has them migrated instead.
func (s *Store) ServeFetch(ctx context.Context, digests []Digest) (done Fetched) {
	var mu sync.Mutex
	begun := time.Now()
	next := func() (d Digest, ok bool) {
		stop := ctx.Err() != nil || s.full()
		mu.Lock()
		defer mu.Unlock()
		timeUp := done.Tried > 0 && time.Since(begun) > fetchSlice
		if stop || done.Tried == len(digests) || timeUp {
			return d, false
		}
		done.Tried++
		return digests[done.Tried-1], true
	}
	var copiers sync.WaitGroup
	for range min(fetchConcurrency, len(digests)) {
		copiers.Go(func() {
			for d, ok := next(); ok; d, ok = next() {
				if s.onDisk(d) {
					s.unmarkRemote(d)
					continue
				}
				if _, arriving := s.arrivals.get(d); arriving { // a write is still making this replica
					continue
				}
				err := s.load(ctx, d)
				mu.Lock()
				if err != nil {
					done.Failure = briefly(err)
				} else {
					done.Copied++
					s.metrics.repaired.Inc()
				}
				mu.Unlock()
			}
		})
	}
	copiers.Wait()
	return done
}

// briefly describes an error in one line, and without the name of a staging file.
func briefly(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	} else if unusable(err) { // it has a line for each node
		return "no other node sends an intact copy"
	}
	return err.Error()
}

// full reports whether more replicas would take the space that new data needs.
func (s *Store) full() bool {
	free, err := s.fs.Free(s.cfg.Dir)
	return err == nil && free < max(s.watermark(), s.cfg.FreeMin)
}
