package errdefs

import (
	"errors"
	"fmt"
)

// Problems collects all that is wrong with a configuration, so that the user can fix it at once.
type Problems []error

// Check records a problem unless ok is true.
func (p *Problems) Check(ok bool, format string, args ...any) {
	if !ok {
		*p = append(*p, fmt.Errorf(format, args...))
	}
}

// Err joins the problems. It returns nil if there are none.
func (p *Problems) Err() error { return errors.Join(*p...) }
