package auth

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

const (
	// maxCachedKeys limits the keyring to about 200 KiB.
	maxCachedKeys = 1024
	// fetchTimeout bounds one fetch, regardless of the caller's deadline.
	fetchTimeout = 4 * time.Second
	// skewMargin is how early the next day's key becomes available, to allow for slow
	// clocks.
	skewMargin = 2 * sigv4.Window
)

// Source derives the day key of an access key, locally or by asking a voter. It fails
// with [ErrUnknownKey], [ErrLostKey], [ErrNoVoter], [ErrNeedsProof] or the context's error.
type Source func(ctx context.Context, key *state.Token, day string) (sigv4.Key, error)

// Keyring caches the derived keys that verify signatures, by access key and day. It
// never sees the secrets. It is safe for concurrent use.
type Keyring struct {
	source Source

	mu       sync.RWMutex
	cache    map[slot]cachedKey // guarded by mu; at most maxCachedKeys
	inFlight map[slot]*keyFetch // guarded by mu
}

type slot struct {
	id  state.TokenID
	day string
}

// cachedKey is a day key. It is valid only while the access key has the same sealed
// secret.
type cachedKey struct {
	key    sigv4.Key
	sealed []byte
}

// keyFetch is a fetch in flight, shared by concurrent callers.
type keyFetch struct {
	done chan struct{} // closed once key and err are set
	key  sigv4.Key
	err  error
}

// NewKeyring returns an empty keyring that fetches keys from source.
func NewKeyring(source Source) *Keyring {
	return &Keyring{source: source, cache: map[slot]cachedKey{}, inFlight: map[slot]*keyFetch{}}
}

// ValidDay reports whether a signature dated day can be valid at now. The range runs
// from the oldest possible presigned URL to the day that is about to start. Keys for
// other days are never issued.
func ValidDay(day string, now time.Time) bool {
	begin, ok := sigv4.ParseDay(day)
	return ok && begin.Before(now.Add(skewMargin)) && begin.After(now.Add(-sigv4.MaxExpires-24*time.Hour-skewMargin))
}

// DayKey returns the derived key for an access key and a day. On a cache miss,
// concurrent callers share one call to the source and receive its error.
func (r *Keyring) DayKey(ctx context.Context, key *state.Token, day string) (sigv4.Key, error) {
	at := slot{key.ID, day}
	r.mu.RLock()
	k, ok := r.cache[at]
	r.mu.RUnlock()
	if ok && bytes.Equal(k.sealed, key.Sealed) {
		return k.key, nil
	}
	r.mu.Lock()
	if other := r.inFlight[at]; other != nil {
		r.mu.Unlock()
		select {
		case <-other.done:
			if errors.Is(other.err, ErrNeedsProof) { // this caller's may be right
				return r.DayKey(ctx, key, day)
			}
			return other.key, other.err
		case <-ctx.Done():
			return sigv4.Key{}, ctx.Err()
		}
	}
	mine := &keyFetch{done: make(chan struct{})}
	r.inFlight[at] = mine
	r.mu.Unlock()
	r.fetch(ctx, at, key, mine)
	return mine.key, mine.err
}

// fetch calls the source on the first caller's goroutine. It ignores that caller's
// cancellation, because other callers may be waiting.
func (r *Keyring) fetch(ctx context.Context, at slot, key *state.Token, q *keyFetch) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchTimeout)
	defer cancel()
	q.key, q.err = r.source(ctx, key, at.day)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.inFlight, at)
	if q.err == nil {
		for other := range r.cache { // evict at random
			if len(r.cache) < maxCachedKeys {
				break
			}
			delete(r.cache, other)
		}
		r.cache[at] = cachedKey{key: q.key, sealed: key.Sealed}
	}
	close(q.done)
}

// Sweep evicts the keys of revoked or expired access keys and of days that are no
// longer valid. It only frees memory: such requests are rejected either way.
func (r *Keyring) Sweep(keys Keys, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for at, k := range r.cache {
		key, err := FindKey(keys, string(at.id), now)
		if err != nil || !bytes.Equal(key.Sealed, k.sealed) || !ValidDay(at.day, now) {
			delete(r.cache, at)
		}
	}
}
