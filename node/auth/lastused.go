package auth

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// useResolution is the accuracy of a token's time of last use. A busy token causes one write
// to the replicated state per interval, and its other requests cost one comparison.
const useResolution = 5 * time.Minute

// Uses holds the times at which tokens were used on this node, until the replicated state
// has them. It has at most one entry per token, and is safe for concurrent use.
type Uses struct {
	mu      sync.RWMutex
	pending map[state.TokenID]time.Time // guarded by mu
}

// noteUse records that a caller has proved that it holds token. Only a [Directory] keeps
// such records.
func noteUse(from Tokens, token *state.Token, now time.Time) {
	d, ok := from.(*Directory)
	replicated := token != nil && token.ID != LocalID
	if !ok || !replicated || recent(token.LastUsed, now) {
		return
	}
	u := &d.Uses
	u.mu.RLock()
	last := u.pending[token.ID]
	u.mu.RUnlock()
	if recent(last, now) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.pending == nil {
		u.pending = map[state.TokenID]time.Time{}
	}
	u.pending[token.ID] = now
}

// recent is false for a time far in the future, which a wrong clock has left behind.
func recent(t, now time.Time) bool {
	apart := now.Unix() - t.Unix()
	return max(apart, -apart) < int64(useResolution/time.Second)
}

// Pending returns a copy of the uses that are not committed yet.
func (u *Uses) Pending() map[state.TokenID]time.Time {
	u.mu.RLock()
	defer u.mu.RUnlock()
	return maps.Clone(u.pending)
}

// Committed forgets uses that Pending returned.
func (u *Uses) Committed(uses map[state.TokenID]time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.pending, func(id state.TokenID, t time.Time) bool { return uses[id].Equal(t) })
}

// used records the use of an access key whose signature is verified, tracks it, and returns p.
func (v *Verifier) used(ctx context.Context, p Principal) Principal {
	Track(ctx, p)
	credentials := v.Credentials()
	noteUse(credentials, credentials.Token(p.ID), v.Clock.Now())
	return p
}
