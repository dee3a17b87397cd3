package state

import "github.com/covey-dev/covey/cluster/clusterpb"

// backupsTable leaves validation to package node/ops/backup. Backups go on while the disk is low.
func backupsTable() table[*clusterpb.Backups] {
	return table[*clusterpb.Backups]{max: func(*clusterpb.Bounds) int64 { return 1 }, global: true, internal: true, maintained: true}
}

// Backups returns the backup schedule and its results, or nil. The caller must not modify them.
func (v *View) Backups() *clusterpb.Backups { return Get[*clusterpb.Backups](v, "", "") }
