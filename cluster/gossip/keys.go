package gossip

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/wake"
)

// The steps of a rotation, in probe intervals since the new key arrived. All members get it at about
// the same time, so each can read a key before any uses it, and until all have stopped using it.
const (
	useKeyAfter     = 2
	retireKeysAfter = 6
)

// SetKey starts to rotate to a 32-byte key. It blocks until Run has taken the key, or ctx is done.
func (g *Gossip) SetKey(ctx context.Context, key []byte) {
	select {
	case g.newKey <- key:
	case <-ctx.Done():
	}
}

// rotateKeys takes each new key through memberlist's keyring, until ctx is done.
func (g *Gossip) rotateKeys(ctx context.Context) {
	var key []byte
	var use, retire <-chan time.Time
	for {
		var err error
		select {
		case key = <-g.newKey:
			err = g.keys.AddKey(key)
			use = time.After(useKeyAfter * g.cfg.Timings.Probe)
			retire = time.After(retireKeysAfter * g.cfg.Timings.Probe)
		case <-use:
			err = g.keys.UseKey(key)
			wake.Up(g.rekeyed)
		case <-retire:
			err = g.keys.UseKey(key) // after a stall, both timers are due
			// Start at the end, because RemoveKey shifts the keys while memberlist reads them.
			for _, old := range slices.Backward(g.keys.GetKeys()) {
				if err == nil && !bytes.Equal(old, key) {
					err = g.keys.RemoveKey(old)
				}
			}
			g.log.Info().Msg("gossip key rotated")
		case <-ctx.Done():
			return
		}
		if err != nil {
			g.log.Error().Err(err).Msg("failed to rotate the gossip key")
		}
	}
}
