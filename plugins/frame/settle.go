//go:build !wasip1

package frame

// CanceledError means that a call's context was done before the reply arrived. The peer
// has been notified but may still be running the call. A caller that limits the peer's
// concurrency must wait for Settled.
type CanceledError struct {
	// Cause is the context's cause.
	Cause error

	settled <-chan struct{}
}

// Canceled returns the error for an abandoned call. settled must be closed when the
// peer finishes it.
func Canceled(cause error, settled <-chan struct{}) *CanceledError {
	return &CanceledError{Cause: cause, settled: settled}
}

// Error describes the cause.
func (e *CanceledError) Error() string { return "wait for reply: " + e.Cause.Error() }

// Unwrap returns the cause.
func (e *CanceledError) Unwrap() error { return e.Cause }

// Settled is closed when the peer finishes the call or the session closes.
func (e *CanceledError) Settled() <-chan struct{} { return e.settled }

// abandon stops waiting for a call. It returns a channel that is closed when the peer
// finishes the call, or nil if it already has.
func (s *Session) abandon(id uint64) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[id] == nil {
		return nil
	}
	delete(s.calls, id)
	settled := make(chan struct{})
	s.abandoned[id] = settled
	return settled
}

// settle records that the peer has finished an abandoned call.
func (s *Session) settle(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settleLocked(id)
}

func (s *Session) settleLocked(id uint64) {
	if settled, ok := s.abandoned[id]; ok {
		close(settled)
		delete(s.abandoned, id)
	}
}
