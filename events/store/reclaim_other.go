//go:build !linux

package store

// Space reports nothing to reclaim on this system.
func (*Store) Space() (used, unused int64, err error) { return 0, 0, nil }

// Reclaim does nothing on this system. The file is compacted when it is next opened.
func (*Store) Reclaim(func() bool) error { return nil }
