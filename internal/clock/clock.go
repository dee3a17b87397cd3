// Package clock makes the wall clock injectable, so that tests can skew it for one
// node. Use it only for times that are stored or displayed, such as certificate and
// token expiry and command timestamps. Measure durations with package time, which is
// monotonic.
package clock

import (
	"sync/atomic"
	"time"
)

// Clock tells the wall-clock time. Implementations are safe for concurrent use.
type Clock interface {
	// Now returns the current time. It never blocks.
	Now() time.Time
}

// Dates tells the wall-clock time for deadlines that must not come early. It returns false until
// other machines have confirmed that time. It never blocks and is safe for concurrent use.
type Dates func() (now time.Time, confirmed bool)

// System is the system clock.
type System struct{}

// Now returns time.Now.
func (System) Now() time.Time { return time.Now() }

// Skewed is a clock with an adjustable offset. The zero value has no offset.
type Skewed struct {
	// Base is the clock that the offset is added to; nil means System.
	Base Clock

	offset atomic.Int64
}

// Now returns the base clock's time plus the offset.
func (s *Skewed) Now() time.Time {
	base := s.Base
	if base == nil {
		base = System{}
	}
	return base.Now().Add(time.Duration(s.offset.Load()))
}

// Skew sets the offset to d. A negative d puts the clock behind.
func (s *Skewed) Skew(d time.Duration) { s.offset.Store(int64(d)) }
