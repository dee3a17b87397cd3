package deploy

import (
	"errors"
)

// After these errors nothing has changed. The errors that wrap them say what to do.
var (
	// ErrNoNode means that no node can run the version, or none can start it now.
	ErrNoNode = errors.New("no node can run it")
	// ErrCheckFailed means that a version or a runtime did not start.
	ErrCheckFailed = errors.New("the start check failed")
	// ErrVulnerable means that the version's advisories reach a threshold.
	ErrVulnerable = errors.New("known vulnerabilities")
)
