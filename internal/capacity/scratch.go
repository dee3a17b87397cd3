package capacity

// ScratchError means that a scratch disk would fit if other instances gave theirs up.
type ScratchError struct {
	// Reason says what is short, and what to do.
	Reason string
	// Competes reports whether the disks of an app take the space in question. Nil means those of all apps.
	Competes func(app string) bool
}

// Error returns the reason.
func (e *ScratchError) Error() string { return e.Reason }
