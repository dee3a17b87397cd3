package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// reportInterval is how often the copier confirms its position and asks for an answer. It
	// gives up on a server that has sent nothing for silence.
	reportInterval, silence = 2 * time.Second, time.Minute
	// linger is how long events wait for more, so that they share a commit.
	linger = 2 * time.Millisecond
)

// position orders events: by the commit record of their transaction, and then by their number in it.
type position struct {
	commit pglogrepl.LSN
	event  uint64
}

func (p position) after(other position) bool {
	return cmp.Or(cmp.Compare(p.commit, other.commit), cmp.Compare(p.event, other.event)) > 0
}

// copier reads one slot.
type copier struct {
	client client
	feed   *connector.Feed
	sink   connector.Sink
	tables map[uint32]*table

	stored   position // of the last durable event
	revision uint64   // of the checkpoint; it fences earlier leaders
	at       position // of the last event read
	began    time.Time
	open     bool // within a transaction

	pending   []*eventspb.Message
	last      position      // of the last pending event
	size      int           // of pending
	read      pglogrepl.LSN // all transactions before it are durable or pending
	confirmed pglogrepl.LSN // all transactions before it are durable
}

// Consume implements connector.Client.
func (c client) Consume(ctx context.Context, f *connector.Feed, sink connector.Sink) error {
	checkpoint, err := sink.Checkpoint(ctx)
	if err != nil {
		return err
	}
	r := &copier{client: c, feed: f, sink: sink, tables: map[uint32]*table{}, revision: checkpoint.Revision}
	if r.revision != 0 {
		if _, err := fmt.Sscanf(string(checkpoint.Value), "%d %d", &r.stored.commit, &r.stored.event); err != nil {
			return fmt.Errorf("read the position: %w", err)
		}
	}
	r.last = r.stored
	// DDL would load today's table definitions into the replication session's cache. The server
	// would then decode older rows with them, and send wrong values or crash.
	if err := c.with(ctx, false, func(s session) error { return r.publish(ctx, s) }); err != nil {
		return err
	}
	return c.with(ctx, true, func(s session) error {
		if err := r.prepare(ctx, s); err != nil {
			return err
		}
		options := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names '" + f.Group + "'"}}
		if err := pglogrepl.StartReplication(ctx, s.PgConn, f.Group, 0, options); err != nil {
			return err
		}
		sink.Report("", nil)
		return r.copy(ctx, s)
	})
}

// publish creates the publication, or updates it if its tables differ from the source's. A needless
// update would wait for the lock of an index build or a vacuum, and hold up the changes of all tables.
func (r *copier) publish(ctx context.Context, s session) error {
	name := r.feed.Group
	names, _ := json.Marshal(r.feed.Source.GetTables()) // strings always encode
	// A publication lists the tables that inherit from a table, but not its partitions.
	same, err := s.first(ctx, 1, `WITH RECURSIVE wanted(id) AS (SELECT to_regclass(name)::oid FROM json_array_elements_text(%s) name
			UNION SELECT inhrelid FROM pg_inherits JOIN wanted ON inhparent = id JOIN pg_class ON oid = inhrelid WHERE NOT relispartition)
		SELECT array(SELECT id FROM wanted ORDER BY 1) = array(SELECT prrelid FROM pg_publication_rel WHERE prpubid = p.oid ORDER BY 1)
		FROM pg_publication p WHERE pubname = %s`, string(names), name)
	if err != nil || same != nil && same[0] == "t" {
		return err
	}
	tables, err := s.tables(ctx, r.feed)
	if same == nil {
		if err == nil {
			_, err = s.query(ctx, "CREATE PUBLICATION "+name+" FOR TABLE "+tables+" WITH (publish_via_partition_root)")
		}
		return err
	}
	if err == nil {
		_, err = s.query(ctx, "ALTER PUBLICATION "+name+" SET TABLE "+tables)
	}
	if err != nil { // a dropped or renamed table must not stop the others
		r.sink.Logger.Warn().Err(explain(err)).Msg("cannot update the source's tables")
	}
	return nil
}

// prepare creates the slot. It never replaces one that has been in use, which would hide the loss
// of changes.
func (r *copier) prepare(ctx context.Context, s session) error {
	slot, err := s.first(ctx, 1, "SELECT 1 FROM pg_replication_slots WHERE slot_name = %s", r.feed.Group)
	switch {
	case err != nil:
		return err
	case slot == nil && r.revision != 0:
		return errLost(r.feed)
	case slot == nil:
		if _, err := s.query(ctx, "CREATE_REPLICATION_SLOT "+r.feed.Group+" LOGICAL pgoutput NOEXPORT_SNAPSHOT"); err != nil {
			return err
		}
	}
	if r.revision == 0 {
		return r.commit(ctx)
	}
	return nil
}

// copy reads the slot until ctx is done or something fails.
func (r *copier) copy(ctx context.Context, s session) error {
	defer context.AfterFunc(ctx, func() { _ = s.Conn().Close() })()
	heard, report := time.Now(), time.Now()
	var flush time.Time // when pending is due
	for {
		now, due := time.Now(), report
		if len(r.pending) == 0 {
			r.confirmed, flush = r.read, now.Add(linger)
		} else if due = flush; r.size >= connector.MaxCommit || now.After(flush) {
			if err := r.commit(ctx); err != nil {
				return err
			}
			continue
		}
		if now.Sub(heard) > silence {
			return fmt.Errorf("the server has sent nothing for %v", silence)
		}
		if now.After(report) {
			_ = s.Conn().SetWriteDeadline(now.Add(silence))
			status := pglogrepl.StandbyStatusUpdate{WALWritePosition: r.confirmed, ReplyRequested: true}
			if err := pglogrepl.SendStandbyStatusUpdate(ctx, s.PgConn, status); err != nil {
				return err
			}
			report = now.Add(reportInterval)
			continue
		}
		_ = s.Conn().SetReadDeadline(due) // a context for each message would cost more than decoding it
		message, err := s.ReceiveMessage(context.Background())
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			continue
		} else if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		heard = time.Now()
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return errors.New("the server has ended the replication")
		case *pgproto3.CopyData:
			urgent, err := r.receive(ctx, m.Data)
			if err != nil {
				return err
			} else if urgent {
				report = heard
			}
		}
	}
}

// receive handles one message of the replication protocol, and reports whether the server wants an answer now.
func (r *copier) receive(ctx context.Context, data []byte) (urgent bool, err error) {
	defer func() { // the library indexes its input without checking its length
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the server sent a malformed message: %s", fmt.Sprint(cause))
		}
	}()
	if data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
		alive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		if err == nil && !r.open { // changes to other tables must not pile up behind the slot
			r.read = max(r.read, alive.ServerWALEnd)
		}
		return alive.ReplyRequested, err
	}
	record, err := pglogrepl.ParseXLogData(data[1:])
	if err != nil {
		return false, err
	}
	message, err := pglogrepl.Parse(record.WALData)
	if err != nil {
		return false, err
	}
	var changes []*change
	switch m := message.(type) {
	case *pglogrepl.BeginMessage:
		r.at, r.began, r.open = position{commit: m.FinalLSN}, m.CommitTime, true
	case *pglogrepl.CommitMessage:
		r.read, r.open = max(r.read, m.TransactionEndLSN), false
	case *pglogrepl.RelationMessage:
		r.tables[m.RelationID], err = r.client.describe(ctx, m)
	case *pglogrepl.InsertMessage:
		changes = r.tables[m.RelationID].changes("insert", nil, m.Tuple)
	case *pglogrepl.UpdateMessage:
		changes = r.tables[m.RelationID].changes("update", m.OldTuple, m.NewTuple)
	case *pglogrepl.DeleteMessage:
		changes = r.tables[m.RelationID].changes("delete", m.OldTuple, nil)
	case *pglogrepl.TruncateMessage:
		for _, id := range m.RelationIDs {
			changes = append(changes, r.tables[id].changes("truncate", nil, nil)...)
		}
	}
	if len(changes) > 0 {
		// The changes of one message share a position, so that it does not depend on the table's key.
		if r.at.event++; r.at.after(r.stored) {
			r.add(changes)
		}
	}
	return false, err
}

// add makes changes pending.
func (r *copier) add(changes []*change) {
	for i, c := range changes {
		m := c.message(fmt.Sprintf("%016X-%d-%d", uint64(r.at.commit), r.at.event, i), r.at.commit, r.began)
		r.pending, r.size = append(r.pending, m), r.size+max(connector.CommitSize(r.feed, m), len(m.GetBody())/16) // bounds the memory too
	}
	r.last = r.at
}

// commit makes the pending events durable. After an unknown outcome, the next copier finds
// out from the position.
func (r *copier) commit(ctx context.Context) error {
	value := fmt.Appendf(nil, "%d %d", uint64(r.last.commit), r.last.event)
	revision, err := r.sink.Commit(ctx, connector.Checkpoint{Value: value, Revision: r.revision}, r.pending...)
	if err != nil {
		return fmt.Errorf("store changes: %w", err)
	}
	r.stored, r.revision, r.pending, r.size = r.last, revision, nil, 0
	return nil
}
