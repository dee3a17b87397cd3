package management

import (
	"context"
	"fmt"
	"net/http"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// BackupScheduler is implemented by backup.Scheduler.
type BackupScheduler interface {
	Describe(*state.View) wire.Backups
	Set(context.Context, wire.BackupSchedule) error
	Delete(context.Context) error
	Saved(context.Context, wire.SavedBackup) error
}

// Backups serves the backup schedule. It is safe for concurrent use.
type Backups struct {
	Control   rest.Control
	Scheduler BackupScheduler
}

// Routes lists the endpoints that s serves.
func (s *Backups) Routes() []rest.Route {
	return []rest.Route{
		// BackupSchedule describes the backup schedule and the backups that it keeps.
		{Method: "GET", Path: "/v1/backup/schedule", Action: auth.Read, On: rest.OnCluster, Handle: s.get, Out: wire.Backups{}, Params: "consistent"},
		// PutBackupSchedule tests the destination, replaces the schedule and starts a backup.
		{Method: "PUT", Path: "/v1/backup/schedule", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.put), In: wire.BackupSchedule{}, Out: wire.Backups{}},
		// DeleteBackupSchedule ends the schedule. Its backups stay.
		{Method: "DELETE", Path: "/v1/backup/schedule", Action: auth.Admin, On: rest.OnCluster, Handle: s.delete},
		// RecordBackup makes a backup that the caller has stored the last good one in the status.
		{Method: "PUT", Path: "/v1/backup/saved", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.saved), In: wire.SavedBackup{}},
	}
}

func (s *Backups) get(c *rest.Request) error {
	return c.Reply(http.StatusOK, s.Scheduler.Describe(c.View()))
}

func (s *Backups) put(c *rest.Request, in wire.BackupSchedule) error {
	if old := s.Scheduler.Describe(c.View()).Schedule; old != nil {
		wire.KeepUnknown(c.Known(), &in, *old)
	}
	if in.Node != "" {
		id, err := findNode(s.Control.View(), in.Node)
		if err != nil {
			return err
		}
		in.Node = string(id)
	}
	if err := s.Scheduler.Set(c.R.Context(), in); err != nil {
		return err
	}
	c.AuditDetail(fmt.Sprintf("destination=%s every_ms=%d keep=%d recipients=%d", in.Destination, in.EveryMS, in.Keep, len(in.Recipients)))
	return c.Reply(http.StatusOK, s.Scheduler.Describe(s.Control.View()))
}

func (s *Backups) delete(c *rest.Request) error {
	c.AuditDetail("schedule")
	if err := s.Scheduler.Delete(c.R.Context()); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Backups) saved(c *rest.Request, in wire.SavedBackup) error {
	if err := s.Scheduler.Saved(c.R.Context(), in); err != nil {
		return err
	}
	c.AuditDetail("location=" + in.Location)
	return c.NoContent()
}
