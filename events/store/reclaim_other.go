//go:build !linux

package store

import "context"

// Reclaim does nothing on this system. The file is compacted when it is next opened.
func (*Store) Reclaim(context.Context) error { return nil }
