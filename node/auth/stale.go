package auth

// Staleness returns an error while a node knows that its state misses committed changes. It must not block.
// With nil, the state is always current.
type Staleness func() error

// Check returns [ErrStale] or nil. It omits the cause, because the caller may be a stranger.
func (s Staleness) Check() error {
	if s != nil && s() != nil {
		return ErrStale
	}
	return nil
}

// CheckCurrent returns [ErrStale] if credentials is a [Directory] that may have missed a revocation.
func CheckCurrent(credentials any) error {
	if d, ok := credentials.(*Directory); ok {
		return d.Stale.Check()
	}
	return nil
}
