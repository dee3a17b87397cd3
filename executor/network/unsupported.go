//go:build !linux

package network

// These stubs let the CLI build on platforms that cannot run instances.

// Gateway connects instances to the network.
type Gateway struct{}

// New returns a Gateway that does nothing.
func New(Config) (*Gateway, error) { return &Gateway{}, nil }

// Link is the network of one instance.
type Link struct{}

// Assign does nothing.
func (*Link) Assign(Owner) {}

// Recheck does nothing.
func (*Link) Recheck() {}

// Connections returns 0.
func (*Link) Connections() int { return 0 }
