package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/connector"
)

// serverSQL takes the name of the publication and the slot.
const serverSQL = `SELECT json_build_object('walLevel', current_setting('wal_level'), 'standbys', current_setting('synchronous_standby_names'),
	'version', current_setting('server_version_num')::int, 'at', pg_current_wal_flush_lsn() - '0/0', 'user', quote_ident(rolname),
	'replicates', rolreplication OR rolsuper OR EXISTS (SELECT FROM pg_roles WHERE rolname = 'rds_replication' AND pg_has_role(oid, 'member')),
	'creates', has_database_privilege(current_database(), 'CREATE'), 'database', quote_ident(current_database()),
	'encoding', getdatabaseencoding(), 'width', pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())), 'publication', p.xmin::text,
	'exhausted', CASE WHEN EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = %[1]s) THEN NULL
		WHEN (SELECT count(*) FROM pg_replication_slots) >= current_setting('max_replication_slots')::int THEN 'max_replication_slots'
		WHEN (SELECT count(*) FROM pg_stat_replication) >= current_setting('max_wal_senders')::int THEN 'max_wal_senders' END,
	'intact', pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot AND coalesce(to_jsonb(p)->>'pubgencols', 's') = 's')
FROM pg_roles LEFT JOIN pg_publication p ON pubname = %[1]s WHERE rolname = current_user`

// membersSQL takes the publication's name and the source's tables, and returns each table before its
// partitions. A publication lists the tables that inherit from a table, but not its partitions.
const membersSQL = `WITH RECURSIVE listed AS (SELECT r.oid AS entry, prrelid, coalesce(to_jsonb(r)->>'prqual', to_jsonb(r)->>'prattrs') IS NOT NULL AS filtered
		FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid WHERE pubname = %s),
	named(id, source) AS (SELECT to_regclass(name)::oid, name FROM json_array_elements_text(%s) name),
	wanted(id, source) AS (TABLE named UNION SELECT inhrelid, source FROM wanted JOIN pg_inherits ON inhparent = id JOIN pg_class ON oid = inhrelid
		WHERE NOT relispartition AND relpersistence <> 't'),
	family(top, id, source) AS (SELECT id, id, min(source) FROM (TABLE wanted UNION ALL SELECT prrelid, NULL FROM listed) t GROUP BY id
		UNION ALL SELECT top, inhrelid, source FROM family JOIN pg_inherits ON inhparent = id JOIN pg_class ON oid = inhrelid WHERE relispartition)
(SELECT json_build_object('top', top::bigint, 'id', id::bigint, 'source', source, 'name', id::regclass::text, 'kind', relkind, 'file', relfilenode::bigint,
	'logged', relpersistence = 'p', 'full', relreplident = 'f', 'owned', pg_has_role(relowner, 'USAGE'), 'entry', entry::bigint, 'filtered', filtered,
	'identified', relreplident = 'f' OR EXISTS (SELECT FROM pg_index WHERE indrelid = id AND indisvalid AND indimmediate
		AND (relreplident = 'd' AND indisprimary OR relreplident = 'i' AND indisreplident)),
	'virtual', virtual, 'generated', generated, 'seen', pg_current_wal_flush_lsn() - '0/0',
	'key', (SELECT json_build_object('names', array(SELECT attname FROM pg_attribute WHERE attrelid = id AND attnum = ANY (conkey) ORDER BY attnum),
		'numbers', conkey, 'xid', CASE WHEN age(k.xmin) >= 0 THEN k.xmin::text::bigint END) FROM pg_constraint k WHERE conrelid = id AND id = top AND contype = 'p' AND NOT condeferrable))
FROM family JOIN pg_class ON oid = id LEFT JOIN listed ON prrelid = top, LATERAL (SELECT min(quote_ident(attname)) FILTER (WHERE attgenerated = 'v') AS virtual,
		json_build_object('names', array_agg(attname ORDER BY attnum), 'xid', (array_agg(xmin::text::bigint ORDER BY age(xmin)))[1]) AS generated
		FROM pg_attribute WHERE attrelid = id AND attnum > 0 AND attgenerated <> '' AND NOT attisdropped) g
ORDER BY top, id <> top, id) UNION ALL SELECT json_build_object('source', source) FROM named WHERE id IS NULL`

// catalog is one look at a server, and at the tables of a source. Looking locks no table.
type catalog struct {
	WalLevel, Standbys, User, Database, Encoding string
	Version, Width                               int
	Replicates, Creates                          bool
	// Exhausted names a setting that leaves no room for the source's slot.
	Exhausted string
	// At is the end of the log before the look.
	At lsn
	// Publication changes whenever the publication is altered. It is empty if there is none.
	Publication string
	Intact      bool

	// families has the tables that are or should be published. missing lists the source's names that have no table.
	families []family
	missing  []string
}

// family is a table followed by all its partitions.
type family []*member

// member is a table or a partition.
type member struct {
	Top, ID, File uint32
	// Source is empty if the source does not cover the table. Name is quoted.
	Source, Name, Kind string
	// Entry identifies Top's membership in the publication. Filtered means that it excludes rows or columns.
	Entry    uint32
	Filtered bool
	// Full and Identified mean that it has the full replica identity, and any at all.
	Logged, Owned, Full, Identified bool
	// Virtual names a virtual generated column.
	Virtual        string
	Key, Generated era
	// Seen is the end of the log after the look.
	Seen lsn
}

// look reads the catalog, and fails if the server cannot be used. f may be nil.
func (s session) look(ctx context.Context, f *connector.Feed) (*catalog, error) {
	c := &catalog{}
	name := ""
	if f != nil {
		name = f.Group
	}
	row, err := s.first(ctx, 1, serverSQL, name)
	if err != nil {
		return nil, err
	} else if json.Unmarshal([]byte(row[0]), c) != nil {
		return nil, errors.New("the server did not answer as PostgreSQL does")
	} else if err := c.usable(); err != nil || f == nil {
		return c, err
	}
	rows, err := s.query(ctx, membersSQL, name, text(append([]string{}, f.Source.GetTables()...)))
	for _, row := range rows {
		m := &member{}
		switch last := len(c.families) - 1; {
		case len(row) != 1 || json.Unmarshal([]byte(row[0]), m) != nil:
			return nil, errMalformed
		case m.ID == 0:
			c.missing = append(c.missing, m.Source)
		case last >= 0 && c.families[last][0].ID == m.Top:
			c.families[last] = append(c.families[last], m)
		default:
			c.families = append(c.families, family{m})
		}
	}
	return c, err
}

func (c *catalog) usable() error {
	standbys := strings.FieldsFunc(strings.ToLower(c.Standbys), func(r rune) bool { return strings.ContainsRune(` ,()"`, r) })
	switch {
	case c.WalLevel != "logical":
		return fmt.Errorf("wal_level is %s; run ALTER SYSTEM SET wal_level = logical, and restart the server", c.WalLevel)
	case !c.Replicates:
		return fmt.Errorf("the user may not replicate; run ALTER ROLE %s REPLICATION", c.User)
	case slices.Contains(standbys, "*") || slices.Contains(standbys, application):
		return fmt.Errorf("synchronous_standby_names is %s, so commits would wait for Covey; list the real standbys by name", c.Standbys)
	case c.Width > 1 && c.Encoding != "UTF8":
		return fmt.Errorf("the encoding %s is not supported; use a database in UTF8 or in a single-byte encoding", c.Encoding)
	}
	return nil
}

// problem returns the first reason why changes to the source's tables cannot be captured in full.
func (c *catalog) problem() error {
	if len(c.missing) > 0 {
		return fmt.Errorf("there is no table %s; write SCHEMA.TABLE if it is not on the user's search path, or remove it from the source", c.missing[0])
	}
	for _, f := range c.families {
		for _, m := range f {
			switch {
			case m.Source == "":
			case !m.isTable():
				return fmt.Errorf("%s is not an ordinary table, so its changes are not in the log; remove it from the source", m.Name)
			case !m.Logged:
				return fmt.Errorf("table %s is unlogged; run ALTER TABLE %[1]s SET LOGGED", m.Name)
			case m.Virtual != "":
				return fmt.Errorf("table %s has the virtual generated column %s, so publishing it would make its updates fail; add the column again as STORED", m.Name, m.Virtual)
			case m.Kind == "r" && !m.Full:
				return fmt.Errorf("table %s does not log its old rows; run ALTER TABLE %[1]s REPLICA IDENTITY FULL", m.Name)
			case m == f[0] && m.Entry == 0 && !m.Owned:
				return fmt.Errorf("only its owner may publish table %s; GRANT the role that owns it TO %s", m.Name, c.User)
			}
		}
	}
	if c.Publication == "" && !c.Creates {
		return fmt.Errorf("the user may not create a publication; run GRANT CREATE ON DATABASE %s TO %s", c.Database, c.User)
	} else if c.Exhausted != "" {
		return fmt.Errorf("the server has no room for another source; raise %s", c.Exhausted)
	}
	return nil
}

func (m *member) isTable() bool { return m.Kind == "r" || m.Kind == "p" }

// harmed reports whether the server refuses the application's updates and deletes while the table is published.
func (f family) harmed() bool {
	return slices.ContainsFunc(f, func(m *member) bool { return m.Kind == "r" && m.Logged && (!m.Identified || m.Full && m.Virtual != "") })
}

// Check implements connector.Client. It changes and locks nothing.
func (c client) Check(ctx context.Context, f *connector.Feed) error {
	if f == nil { // only a postgres source needs the right to replicate
		s, err := c.login(ctx, c.plainConfig())
		s.close()
		return err
	} else if f.IsOutbox() {
		return c.checkOutbox(ctx, f)
	}
	return c.with(ctx, false, func(s session) error {
		found, err := s.look(ctx, f)
		if err != nil {
			return err
		}
		return found.problem()
	})
}

// Lag implements connector.Client. It fails unless every change that commits from now on is captured.
func (c client) Lag(ctx context.Context, f *connector.Feed) (retained uint64, _ error) {
	if f.IsOutbox() {
		return c.outboxLag(ctx, f)
	}
	err := c.with(ctx, false, func(s session) error {
		state, err := s.slot(ctx, f.Group)
		if err != nil {
			return err
		}
		retained = state.retained
		found, err := s.look(ctx, f)
		if err != nil {
			return err
		}
		if err := found.problem(); err != nil {
			return err
		}
		if err := state.problem(f.Group); err != nil {
			return err
		}
		return s.published(ctx, found, f.Group)
	})
	return retained, err
}

// published verifies that the publication has the source's tables and no others.
func (s session) published(ctx context.Context, c *catalog, name string) error {
	if !c.Intact {
		return fmt.Errorf("publication %s is missing or altered", name)
	}
	for _, f := range c.families {
		if m := f[0]; m.Filtered || (m.Entry == 0) != (m.Source == "") {
			return fmt.Errorf("publication %s is not up to date for table %s; Covey retries until no vacuum, index build or migration locks the table", name, m.Name)
		}
	}
	// What a transaction wrote before the table was published is missed, however late it commits.
	row, err := s.first(ctx, 2, `WITH locks AS MATERIALIZED (TABLE pg_locks)
		SELECT prrelid::regclass, x.pid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid, locks w JOIN locks x USING (virtualtransaction)
		WHERE pubname = %s AND w.relation = prrelid AND w.database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND w.mode = 'RowExclusiveLock' AND x.mode = 'ExclusiveLock' AND age(r.xmin) >= 0 AND age(x.transactionid) > age(r.xmin) LIMIT 1`, name)
	if row[0] != "" {
		return fmt.Errorf("process %s has been writing to table %s since before it was published; wait for its transaction to end", row[1], row[0])
	}
	return err
}
