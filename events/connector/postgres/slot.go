package postgres

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// handover is how long a copier waits for the slot. The server frees that of a vanished leader after 15 s.
const handover = 20 * time.Second

// slot is the state of a replication slot.
type slot struct {
	exists, usable bool
	// reader is the ID of the process that uses it, or empty.
	reader string
	// confirmed is 0 while the slot is being created.
	confirmed lsn
	retained  uint64
}

func (s session) slot(ctx context.Context, name string) (slot, error) {
	row, err := s.first(ctx, 4, `SELECT coalesce(wal_status IS DISTINCT FROM 'lost' AND to_jsonb(s)->>'invalidation_reason' IS NULL
			AND plugin = 'pgoutput' AND database = current_database(), false), active_pid, confirmed_flush_lsn, greatest(pg_current_wal_lsn() - restart_lsn, 0)
		FROM pg_replication_slots s WHERE slot_name = %s`, name)
	retained, _ := strconv.ParseUint(row[3], 10, 64)
	return slot{exists: row[0] != "", usable: row[0] == "t", reader: row[1], confirmed: parseLSN(row[2]), retained: retained}, err
}

func (s slot) problem(name string) error {
	switch {
	case !s.usable:
		return fmt.Errorf("there is no usable slot %s", name)
	case s.confirmed == 0:
		return fmt.Errorf("slot %s is not ready; it waits for the transactions that were open when it was created", name)
	case s.reader == "":
		return fmt.Errorf("no node reads slot %s, which holds back %d MiB of write-ahead log", name, s.retained>>20)
	}
	return nil
}

// prepare compares the checkpoint with the server, and then creates what is missing there. s is the
// replication session.
func (r *copier) prepare(ctx context.Context, s session) error {
	name := r.feed.Group
	state, err := r.session.slot(ctx, name)
	for end := time.Now().Add(handover); err == nil && state.reader != ""; state, err = r.session.slot(ctx, name) {
		if time.Now().After(end) || !backoff.Sleep(ctx, 100*time.Millisecond) { // the server would log an attempt as an error
			return fmt.Errorf("process %s uses slot %s; unless it is Covey's, end it with pg_terminate_backend", state.reader, name)
		}
	}
	if err != nil {
		return err
	}
	server, err := s.first(ctx, 3, "IDENTIFY_SYSTEM")
	if err != nil {
		return err
	}
	if err := r.verify(ctx, state, server[0], parseLSN(server[2])); err != nil {
		return err
	}
	if err := r.watch(ctx); err != nil { // the publication must be older than the slot
		return err
	}
	if !state.usable {
		if err := r.session.dropSlot(ctx, name); err != nil {
			return err
		}
		created, err := s.first(ctx, 2, "CREATE_REPLICATION_SLOT "+name+" LOGICAL pgoutput NOEXPORT_SNAPSHOT")
		if err != nil {
			return err
		}
		state.confirmed = parseLSN(created[1])
	}
	// A slot is normally somewhat behind, and sends the last transaction again.
	r.System = server[0]
	r.read = state.confirmed
	r.replaying = max(state.confirmed, r.Skip) <= r.Last.Commit
	return r.commit(ctx)
}

// verify reports a slot or a log that does not continue where the checkpoint ends. end is the end of the log.
func (r *copier) verify(ctx context.Context, state slot, system string, end lsn) error {
	switch {
	case r.Read == 0:
		return nil
	case system != r.System:
		return r.reset(ctx, r.incident(ctx, "the connection leads to another database server than before"))
	case !state.usable:
		return r.reset(ctx, r.incident(ctx, "the server has lost slot "+r.feed.Group+", so Covey has created a new one"))
	case end < r.Read || end <= r.Last.Commit:
		return r.rewind(ctx)
	case state.confirmed > r.Read:
		return r.incident(ctx, fmt.Sprintf("slot %s is already at %v, because another client has read it or this cluster was restored", r.feed.Group, state.confirmed))
	}
	return nil
}

// rewind reports that the server's log is no longer the one that the copier has read.
func (r *copier) rewind(ctx context.Context) error {
	return r.reset(ctx, r.sink.Incident(ctx, errdefs.WithRemedy(
		fmt.Errorf("the database was restored to a state before position %s; delivered changes may have been undone, or may come again", r.Read), reconcile)))
}

// reset empties the checkpoint, so that all that the slot has is copied. It does nothing if the
// report of the cause has failed.
func (r *copier) reset(ctx context.Context, unreported error) error {
	if unreported != nil {
		return unreported
	}
	r.checkpoint, _ = decodeCheckpoint(nil) // that cannot fail
	r.read = 0
	return r.commit(ctx)
}

// dropSlot fails while the slot is in use.
func (s session) dropSlot(ctx context.Context, name string) error {
	return s.try(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '"+name+"'")
}

// Release implements connector.Client. It fails while the slot is still being read.
func (c client) Release(ctx context.Context, f *connector.Feed) error {
	if f.IsOutbox() {
		return nil
	}
	return c.with(ctx, false, func(s session) error {
		// A process that creates the slot does not notice that its client has gone.
		_ = s.try(ctx, "SELECT pg_cancel_backend(active_pid) FROM pg_replication_slots WHERE confirmed_flush_lsn IS NULL AND slot_name = '"+f.Group+"'")
		if err := s.dropSlot(ctx, f.Group); err != nil {
			return err
		}
		return s.try(ctx, "DROP PUBLICATION IF EXISTS "+f.Group)
	})
}
