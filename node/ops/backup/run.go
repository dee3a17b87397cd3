package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// checkEvery is how often a node looks at the schedule.
	checkEvery = 200 * time.Millisecond
	// maxUnfinished limits the failed attempts whose remains are still to be deleted.
	maxUnfinished = 10
	// abandonAfter is how long canceled work may take to clean up.
	abandonAfter = 3 * time.Second
)

var (
	// errReplaced means that another node or a new schedule has taken over.
	errReplaced    = errors.New("the attempt was replaced")
	errInterrupted = errdefs.WithRemedy(errors.New("the node stopped or became unreachable"), "wait for the next attempt")
)

// Run takes the backups that fall to this node, until ctx is done.
func (s *Scheduler) Run(ctx context.Context) error {
	for backoff.Tick(ctx, checkEvery) {
		row := own(s.cluster.View())
		now := s.cluster.Clock().Now()
		writer := state.NodeID(row.GetSchedule().GetNode())
		if writer == "" {
			writer = s.cluster.Leader()
		}
		mine := active(row) && writer == s.cluster.ID()
		switch owner := state.NodeID(row.GetAttempt().GetNode()); {
		case running(row):
			// A former leader finishes its backup, or frequent elections could prevent them all.
			// If this node is the owner, it has restarted or did not learn that its claim succeeded.
			if owner == s.cluster.ID() || mine && !s.cluster.Alive(owner) {
				_ = s.finish(ctx, row.GetAttempt(), errInterrupted) // the next round tries again
			}
		case mine && !next(row, now).After(now):
			s.attempt(ctx, row, now)
		}
	}
	return nil
}

// attempt records the name of a backup, takes it, records the result and applies the retention.
func (s *Scheduler) attempt(ctx context.Context, seen *clusterpb.Backups, now time.Time) {
	schedule := seen.GetSchedule()
	file := &clusterpb.BackupFile{
		Name: fmt.Sprintf("covey-%s-%s.tar", now.UTC().Format("20060102T150405.000Z"), strings.ToLower(rand.Text()[:8])),
		Node: string(s.cluster.ID()), StartedUnixMs: now.UnixMilli(),
	}
	if s.update(ctx, func(row *clusterpb.Backups) error {
		if row.GetRevision() != seen.GetRevision() {
			return errReplaced
		}
		row.Attempt = file
		row.Files = append(trimUnfinished(row.Files), file)
		return nil
	}) != nil {
		return // the next round tries again; without a quorum, the backup becomes overdue
	}
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		for backoff.Tick(ctx, checkEvery) {
			if row := own(s.cluster.View()); row.GetRevision() > seen.GetRevision() && row.GetAttempt().GetName() != file.GetName() {
				cancel()
			}
		}
	})
	_ = s.prune(ctx, schedule) // makes room; the second call reports a failure
	result := proto.CloneOf(file)
	var size, skipped atomic.Int64 // abandoned work may still write to them
	err := s.work.run(ctx, func(ctx context.Context, progress func()) error {
		n, contents, err := s.take(ctx, schedule, file.GetName(), progress)
		if err == nil {
			size.Store(n)
			skipped.Store(int64(contents.Skipped))
		}
		return err
	})
	result.Bytes = size.Load()
	result.Skipped = skipped.Load()
	for ctx.Err() == nil && s.finish(ctx, result, err) != nil {
		backoff.Sleep(ctx, time.Second)
	}
	if failed := s.prune(ctx, schedule); failed != nil && err == nil && ctx.Err() == nil {
		_ = s.update(ctx, func(row *clusterpb.Backups) error { // the next attempt reports it again
			row.Failure, row.Remedy = s.explain(file, "old backups were not deleted", failed)
			return nil
		})
	}
}

// take writes a backup and reads it back, so that only one that restores replaces an older one.
// It parses what it writes, and only compares what it reads, because the destination is not trusted.
func (s *Scheduler) take(ctx context.Context, schedule *clusterpb.BackupSchedule, name string, progress func()) (size int64, _ *Contents, _ error) {
	to, err := s.writer.openDestination(schedule.GetDestination())
	if err != nil {
		return 0, nil, err
	}
	defer to.close()
	var contents *Contents
	sent := sha256.New()
	stored := sha256.New()
	if err := to.put(ctx, name, func(w io.Writer) error {
		r, copied := io.Pipe()
		var verifying errgroup.Group
		verifying.Go(func() (err error) { // ends when the pipe is closed
			// The disk has no room for another copy of the event store, so addEvents vouches for that entry.
			if contents, err = verify(r, "", nil); err != nil {
				err = fmt.Errorf("verify the backup: %w", err)
			} else {
				_, err = io.Copy(io.Discard, r)
			}
			r.CloseWithError(err)
			return err
		})
		written := &meter{add: func(n int) error { size += int64(n); progress(); return ctx.Err() }}
		err := s.writer.Backup(ctx, io.MultiWriter(w, written, sent, copied), schedule.GetRecipients(), schedule.GetWithoutSecrets())
		_ = copied.Close()
		if verifyErr := verifying.Wait(); err == nil {
			err = verifyErr
		}
		return err
	}); err != nil {
		return 0, nil, err
	}
	body, err := to.get(ctx, name)
	if err == nil {
		defer body.Close()
		_, err = io.Copy(io.MultiWriter(stored, &meter{add: func(int) error { progress(); return ctx.Err() }}), io.LimitReader(body, size+1))
	}
	if err != nil {
		return 0, nil, fmt.Errorf("read the backup back: %w", err)
	} else if !bytes.Equal(stored.Sum(nil), sent.Sum(nil)) {
		return 0, nil, errors.New("verify the backup: the destination returns other data than it was sent")
	}
	return size, contents, nil
}

// finish records how an attempt has ended, unless it was replaced.
func (s *Scheduler) finish(ctx context.Context, file *clusterpb.BackupFile, failed error) error {
	file = proto.CloneOf(file)
	file.Finished = true
	err := s.update(ctx, func(row *clusterpb.Backups) error {
		if !running(row) || row.GetAttempt().GetName() != file.GetName() {
			return errReplaced
		}
		row.Attempt = file
		if failed != nil {
			row.Failure, row.Remedy = s.explain(file, "the scheduled backup failed", failed)
			row.Failures++
			return nil
		}
		row.Files[len(row.Files)-1] = file
		row.Failure = ""
		row.Remedy = ""
		row.Failures = 0
		if good(file) && !losesSecrets(s.cluster.View()) {
			row.LastGood = proto.CloneOf(file)
			row.LastGood.Name = locate(row.GetSchedule().GetDestination(), file.GetName())
		}
		return nil
	})
	switch {
	case errors.Is(err, errReplaced):
		return nil
	case err != nil:
	case failed != nil:
		s.log.Error().Err(failed).Str("file", file.GetName()).Msg("scheduled backup failed")
	default:
		s.log.Info().Str("file", file.GetName()).Int64("bytes", file.GetBytes()).Int64("skipped", file.GetSkipped()).Msg("wrote scheduled backup")
	}
	return err
}

// explain returns the text and the remedy of a problem, in a form that the state can hold.
func (s *Scheduler) explain(file *clusterpb.BackupFile, what string, err error) (text, remedy string) {
	text, remedy = errdefs.Explain(err, "fix the cause, then wait for the next attempt or "+createAgain)
	text = fmt.Sprintf("%s on %s: %.*s", what, nodeName(s.cluster.View(), file.GetNode()), maxText, strings.ReplaceAll(text, "\n", "; "))
	return strings.ToValidUTF8(text, "?"), remedy
}

// prune deletes the files that retention no longer keeps, and then forgets them.
func (s *Scheduler) prune(ctx context.Context, schedule *clusterpb.BackupSchedule) error {
	view, err := s.cluster.Consistent(ctx)
	if err != nil || !proto.Equal(own(view).GetSchedule(), schedule) {
		return err
	}
	names := expired(own(view))
	if len(names) == 0 {
		return nil
	}
	var retained error // a file that is only hidden is forgotten too, since deleting it again would not help
	if err := s.work.run(ctx, func(ctx context.Context, progress func()) error {
		to, err := s.writer.openDestination(schedule.GetDestination())
		if err != nil {
			return err
		}
		defer to.close()
		for _, name := range names {
			if err := errors.Join(to.remove(ctx, name), ctx.Err()); err != nil {
				return err
			}
			if err := to.retained(); err != nil {
				retained = err
			}
			progress()
		}
		return nil
	}); err != nil {
		return err
	}
	if err := s.update(ctx, func(row *clusterpb.Backups) error {
		row.Files = slices.DeleteFunc(row.Files, func(f *clusterpb.BackupFile) bool { return slices.Contains(names, f.GetName()) })
		return nil
	}); err != nil {
		return err
	}
	return retained
}

// expired returns the names of the files to delete. Backups that skipped data never displace a
// complete one: they count by themselves, and stay only until there is a newer complete one. The last good
// backup outlasts those that cannot restore the sealed values.
func expired(row *clusterpb.Backups) (names []string) {
	var complete, incomplete uint32
	for _, f := range slices.Backward(row.GetFiles()) {
		keep := running(row) && f.GetName() == row.GetAttempt().GetName()
		if good(f) {
			complete++
			keep = complete <= row.GetSchedule().GetKeep()
		} else if f.GetFinished() {
			incomplete++
			keep = complete == 0 && incomplete <= row.GetSchedule().GetKeep()
		}
		if !keep && locate(row.GetSchedule().GetDestination(), f.GetName()) != row.GetLastGood().GetName() {
			names = append(names, f.GetName())
		}
	}
	return names
}

// trimUnfinished bounds the list during a long outage of the destination. It keeps the first
// failures, because the later ones never got to write anything. If deletions keep failing, it
// also gives up on the oldest backups.
func trimUnfinished(files []*clusterpb.BackupFile) []*clusterpb.BackupFile {
	n := 0
	files = slices.DeleteFunc(files, func(f *clusterpb.BackupFile) bool {
		if !f.GetFinished() {
			n++
		}
		return !f.GetFinished() && n >= maxUnfinished
	})
	return files[max(len(files)-4*maxKeep, 0):]
}

// guard runs work that can block for good, as a system call on a dead NFS server does.
type guard struct {
	stall time.Duration
	busy  atomic.Bool
}

// run cancels work that reports no progress for g.stall, and abandons it if it does not return.
// It refuses further work until then, so that at most one goroutine is left behind.
func (g *guard) run(ctx context.Context, work func(ctx context.Context, progress func()) error) error {
	const remedy = "check the destination's disk, mount or server"
	if !g.busy.CompareAndSwap(false, true) {
		return errdefs.WithRemedy(errors.New("an earlier operation on the destination has not returned yet"), remedy)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(g.stall, func() { cancel(errdefs.WithRemedy(fmt.Errorf("there was no progress for %v", g.stall), remedy)) })
	defer timer.Stop()
	done := make(chan error, 1)
	go func() {
		err := work(ctx, func() { timer.Reset(g.stall) })
		g.busy.Store(false)
		done <- err
	}()
	select {
	case err := <-done:
		if ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(abandonAfter):
		}
	}
	return context.Cause(ctx)
}
