package raftgroup

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/test/testenv"
)

// slowVotes delays the writes of terms and votes.
type slowVotes struct {
	raftlog.LogStore
	delay *atomic.Int64
}

func (s slowVotes) SetUint64(key []byte, value uint64) error {
	<-time.After(time.Duration(s.delay.Load()))
	return s.LogStore.SetUint64(key, value)
}

func (s slowVotes) Set(key, value []byte) error {
	<-time.After(time.Duration(s.delay.Load()))
	return s.LogStore.Set(key, value)
}

func TestElectionEndsOnSlowDisks(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var delay atomic.Int64
		w := newVoters(t, 3, func(c *Config) {
			wrap := c.Disk.Wrap
			c.Disk.Wrap = func(s raftlog.LogStore) raftlog.LogStore { return slowVotes{wrap(s), &delay} }
		})
		old := w.leader()
		// A vote needs at least four writes in a row, and the longest timeout is twice Election.
		delay.Store(int64(fastTimings().Election * 55 / 100))
		defer delay.Store(0)
		old.kill()
		w.propose("a=1")
	})
}
