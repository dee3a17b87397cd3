package project

import "fmt"

// InputError is a mistake in the user's input, as opposed to a build or I/O failure.
// Its message explains the fix.
type InputError struct{ Err error }

// Error returns the cause's message.
func (e *InputError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *InputError) Unwrap() error { return e.Err }

// Inputf returns an [*InputError] with the message of fmt.Errorf.
func Inputf(format string, args ...any) error { return &InputError{fmt.Errorf(format, args...)} }
