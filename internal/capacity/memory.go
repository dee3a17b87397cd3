package capacity

// ExpectedMemory returns the bytes by which a node admits an instance. limit is the version's
// hard limit, and peak the most that its instances were seen to use in that many observations.
// Without an observation it returns the limit. The margin shrinks as evidence accumulates.
func ExpectedMemory(limit, peak int64, observations int) int64 {
	if observations <= 0 {
		return limit
	}
	return min(peak+peak/4+peak/int64(observations)+minMargin, limit)
}

const minMargin = 2 << 20
