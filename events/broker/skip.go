package broker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
)

// skipFile means that the store may lack the end of its history, so the next leader must make the counters jump.
// A restore or a recovery leaves it on the group's only voter.
const skipFile = "skip"

func markSkip(dir string) error { return fsync.WriteFile(filepath.Join(dir, skipFile), nil) }

// awaitSkip repeats commitSkip until it works. It returns false if the term ends first.
func (b *Broker) awaitSkip(ctx context.Context) (store.Skip, bool) {
	for pause := backoff.New(50*time.Millisecond, 5*time.Second); ; {
		skip, err := b.commitSkip(ctx)
		if err == nil {
			return skip, true
		}
		if !pause.Wait(ctx) {
			return skip, false
		}
		b.log.Warn().Err(err).Msg("events wait until the counters of the restored store have moved ahead")
	}
}

// commitSkip begins a term of a store that was ever restored or recovered, and does nothing for others.
func (b *Broker) commitSkip(ctx context.Context) (store.Skip, error) {
	skip, err := b.store.Skip()
	if err != nil {
		return skip, err
	}
	txn := new(eventspb.Txn)
	path := filepath.Join(b.cfg.Group.Dir, skipFile)
	switch _, err := os.Stat(path); {
	case err == nil:
		txn.SkipTo = clock.SkipTo(b.cfg.Clock.Now(), skip.Reached())
	case !errors.Is(err, fs.ErrNotExist):
		return skip, err
	case skip.To == 0:
		return skip, nil
	}
	log := stampingProposer{raftProposer{b.group, b.cfg.RequireFeatures}, b.cfg.Clock, b.clock.observe(b.store.ClockMs())}
	if _, err := log.propose(ctx, []*eventspb.Txn{txn}, true); err != nil {
		return skip, err
	}
	if err := filetree.Remove(path); err != nil {
		return skip, err
	}
	return b.store.Skip()
}
