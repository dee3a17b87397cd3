package wire

import "time"

// BackupSchedule says where and how often the cluster backs itself up.
type BackupSchedule struct {
	// Destination is an absolute directory on the node, or s3://BUCKET/PREFIX?endpoint=URL.
	Destination string `json:"destination"`
	// Node is the name or ID of the node that writes. By default, the leader writes to an S3 store,
	// and a directory stays on its node or, if it is new, is on the responding node.
	Node string `json:"node,omitempty"`
	// EveryMS is the time between the starts of two backups.
	EveryMS int64 `json:"every_ms"`
	// Keep is the number of complete backups that retention keeps, from 1 to 500.
	Keep int `json:"keep"`
	// Recipients are the age public keys that can recover the sealing key.
	Recipients []string `json:"recipients,omitempty"`
	// WithoutSecrets accepts backups that have no recipients, and so cannot restore secrets, variables and access keys.
	// Otherwise such a backup is written, but is not good.
	WithoutSecrets bool `json:"without_secrets,omitempty"`
}

// Backups describes the backup schedule and its results.
type Backups struct {
	// Schedule is nil if there is none.
	Schedule *BackupSchedule `json:"schedule,omitempty"`
	// Running is the backup in progress, if any. Otherwise Next is when one starts.
	Running *BackupFile `json:"running,omitempty"`
	Next    time.Time   `json:"next,omitzero"`
	// Files lists the backups that the schedule keeps, oldest first.
	Files []BackupFile `json:"files"`
	// LosesSecrets means that the backups are not good, because the cluster has sealed values that they cannot restore.
	LosesSecrets bool `json:"loses_secrets,omitempty"`
	// Problems are those that the status shows about backups.
	Problems []Alert `json:"problems,omitempty"`
}

// BackupFile describes one backup.
type BackupFile struct {
	// Location is a path or an s3:// URL.
	Location string `json:"location"`
	// Node is the name of the node that wrote a scheduled backup.
	Node string `json:"node,omitempty"`
	// Started is when the backup began. It holds every write that was acknowledged by then.
	Started time.Time `json:"started"`
	AgeMS   int64     `json:"age_ms"`
	Bytes   int64     `json:"bytes"`
	// Skipped counts the blobs that it lacks.
	Skipped int `json:"skipped,omitempty"`
}

// SavedBackup reports that a client has stored a good backup.
type SavedBackup struct {
	Location string    `json:"location"`
	Started  time.Time `json:"started"`
	Bytes    int64     `json:"bytes"`
}
