package image

import "errors"

// ErrInvalid means that the image is malformed or exceeds a limit. Every node would
// refuse it, so do not retry.
var ErrInvalid = errors.New("invalid image")

var errClosed = errors.New("image store is closed")
