package auth

// Kept returns the number of cached keys.
func (r *Keyring) Kept() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.cache)
}

// MaxKept is the cache's capacity.
const MaxKept = maxCachedKeys
