package errdefs

import (
	"errors"
	"strings"
)

type remedyError struct {
	err    error
	remedy string
}

func (e *remedyError) Error() string { return e.err.Error() + "; " + e.remedy }

func (e *remedyError) Unwrap() error { return e.err }

// WithRemedy adds what the user should do about err, which must not be nil. The message
// becomes "PROBLEM; REMEDY".
func WithRemedy(err error, remedy string) error { return &remedyError{err, remedy} }

// Explain returns the message of err without its remedy, and the remedy. For an error that
// has none, it returns fallback as the remedy.
func Explain(err error, fallback string) (problem, remedy string) {
	if e, ok := errors.AsType[*remedyError](err); ok {
		return strings.Replace(err.Error(), e.Error(), e.err.Error(), 1), e.remedy
	}
	return err.Error(), fallback
}
