package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/covey-dev/covey/internal/errdefs"
)

// reconcile is the remedy for every incident.
const reconcile = "compare what the source's functions have stored with the tables"

// watch brings the checkpoint and the publication in line with the catalog.
//
// It must not use the replication session. DDL there would load today's table definitions into
// its cache. The server would then decode older rows with them, and send wrong values or crash.
func (r *copier) watch(ctx context.Context) error {
	if err := r.reconnect(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	c, err := r.observe(ctx)
	if err != nil {
		return err
	}
	var failed error
	repairs := r.repairs(c)
	for i, statement := range repairs {
		if err := r.session.try(ctx, statement); err != nil && !c.Intact && i == 0 {
			return fmt.Errorf("%s: %w", statement, err)
		} else if err != nil { // one table must not stop the others
			failed = fmt.Errorf("%s: %w", statement, explain(err))
		}
	}
	r.sink.Report("publication", failed)
	if len(repairs) > 0 {
		_, err = r.observe(ctx)
	}
	return err
}

// repairs returns the statements that the publication needs, which is normally none. Each locks at
// most one table, and not against reads or row writes.
func (r *copier) repairs(c *catalog) (statements []string) {
	name := r.feed.Group
	options := "publish = 'insert, update, delete, truncate', publish_via_partition_root = true"
	if c.Version >= 180000 { // otherwise updates fail
		options += ", publish_generated_columns = stored"
	}
	if c.Publication == "" {
		statements = append(statements, "CREATE PUBLICATION "+name+" WITH ("+options+")")
	} else if !c.Intact {
		statements = append(statements, "ALTER PUBLICATION "+name+" SET ("+options+")")
	}
	harmed := map[uint32]time.Time{}
	for _, f := range c.families {
		m := f[0]
		// A renamed table stays until another takes its name.
		wanted := m.Source != "" || slices.Contains(c.missing, r.tables[m.ID].Source)
		if f.harmed() { // a migration may be about to set the replica identity of its new partition
			harmed[m.ID] = r.harmed[m.ID]
			if harmed[m.ID].IsZero() {
				harmed[m.ID] = time.Now()
			}
			inGrace := len(f) > 1 && time.Since(harmed[m.ID]) < watchInterval
			wanted = wanted && m.Entry != 0 && inGrace
		}
		if m.Entry != 0 && (!wanted || m.Filtered) {
			statements = append(statements, "ALTER PUBLICATION "+name+" DROP TABLE ONLY "+m.Name)
		} else if m.Entry == 0 && wanted && m.isTable() && m.Logged {
			statements = append(statements, "ALTER PUBLICATION "+name+" ADD TABLE ONLY "+m.Name)
		}
	}
	r.harmed = harmed
	return statements
}

// observe compares the catalog with the checkpoint. It reports the changes that have not reached the
// log, and then updates the checkpoint.
func (r *copier) observe(ctx context.Context) (*catalog, error) {
	c, err := r.session.look(ctx, r.feed)
	if err != nil {
		return nil, err
	}
	var missed []string
	before := text(&r.checkpoint)
	if r.Publication != c.Publication {
		if r.Publication != "" {
			missed = append(missed, "publication "+r.feed.Group+" was altered or dropped")
		}
		r.Publication = ""
		if c.Intact {
			r.Publication = c.Publication
			r.Published = c.At
		}
	}
	altered := len(missed) > 0
	found := map[uint32]family{}
	for _, f := range c.families {
		found[f[0].ID] = f
		if r.tables[f[0].ID] == nil {
			r.tables[f[0].ID] = &table{Late: slices.Contains(r.Sources, f[0].Source)}
		}
	}
	for id, t := range r.tables {
		if what := r.compare(ctx, t, found[id], c.At); what != "" && !altered && slices.Contains(r.feed.Source.GetTables(), t.Source) {
			missed = append(missed, fmt.Sprintf(what, t.Name))
		}
		if t.Gone != 0 && r.read >= t.Gone {
			delete(r.tables, id)
		}
	}
	slices.Sort(missed)
	if len(missed) > 0 && r.Read != 0 {
		err = r.incident(ctx, strings.Join(missed[:min(len(missed), 5)], ", and "))
	}
	r.Sources = r.feed.Source.GetTables()
	r.looked = c.At
	if err == nil && (r.pack() || before != text(&r.checkpoint)) {
		err = r.commit(ctx)
	}
	return c, err
}

// compare updates what the copier knows about a table. f is nil if the table is no longer of interest. If
// changes were missed, it returns the reason as a format for the table's name.
func (r *copier) compare(ctx context.Context, t *table, f family, now lsn) (missed string) {
	if f == nil {
		if t.Entry != 0 {
			missed = "table %s was dropped or has left the publication"
		}
		t.Entry = 0
		if t.Gone == 0 {
			t.Gone = now
		}
		return missed
	}
	m := f[0]
	t.Name = m.Name
	t.Gone = 0
	if m.Source != "" {
		t.Source = m.Source
	}
	if n := len(t.Generated); n > 0 && len(m.Generated.Names) < len(t.Generated[n-1].Names) {
		m.Generated.Xid = 0 // a dropped column has left no trace
	}
	t.Keys.note(m.Key, r.looked, m.Seen)
	t.Generated.note(m.Generated, r.looked, m.Seen)
	missed = r.compareFiles(ctx, t, f)
	if t.Entry != 0 && t.Entry != m.Entry {
		missed = "table %s has left the publication"
	} else if t.Late && m.Entry != 0 && !r.session.untouched(ctx, f) {
		missed = "table %s was written before Covey could publish it"
	}
	t.Late = t.Late && m.Entry == 0
	t.Entry = m.Entry
	return missed
}

// compareFiles is the part of compare that finds the changes of rows that PostgreSQL does not publish.
func (r *copier) compareFiles(ctx context.Context, t *table, f family) (missed string) {
	captured := t.Entry != 0 && r.Read != 0
	rewritten := "table %s was rewritten, which PostgreSQL does not publish (if only by VACUUM FULL, CLUSTER or a move, nothing is lost)"
	var replaced bool
	if f[0].Kind == "p" {
		rewritten = "a partition of table %s was truncated, rewritten, detached or dropped, which PostgreSQL does not publish"
		t.Partial = slices.ContainsFunc(f, func(m *member) bool { return m.Kind == "r" && !m.Full })
		var filled bool
		if captured && t.Files != nil {
			f, filled = r.session.examineNew(ctx, f, t.Files)
		}
		if filled {
			missed = "a partition was attached to table %s with rows, which PostgreSQL does not publish"
		}
		replaced = t.notePartitions(f)
	} else {
		replaced = t.File != 0 && t.File != f[0].File
		t.File = f[0].File
	}
	if replaced && captured {
		t.Refiled = f[0].Seen
	}
	// Only once the copier has read that far does it know whether a truncate of the whole table is in the log.
	if t.Refiled != 0 && r.read >= t.Refiled {
		if !t.Emptied {
			missed = cmp.Or(missed, rewritten)
		}
		t.Refiled = 0
		t.Emptied = false
	}
	return missed
}

// notePartitions records the members of a partitioned table, and reports whether one has lost its data file.
func (t *table) notePartitions(f family) (replaced bool) {
	files := map[uint32]uint32{}
	for _, m := range f {
		files[m.ID] = m.File
	}
	for id, file := range t.Files {
		replaced = replaced || files[id] != file
	}
	t.Files = files
	return replaced
}

// olderRowsSQL takes a partition's name and ID. It fails with data_exception if one of its first rows was written before it, or a
// partitioned table above it, was attached. Any later row has an event.
const olderRowsSQL = `BEGIN IF EXISTS (SELECT FROM (SELECT xmin AS x, cmin AS c FROM ONLY %s LIMIT 1000) r, pg_inherits i
	WHERE inhrelid IN (SELECT relid FROM pg_partition_ancestors(%d::oid))
	AND (age(x) > age(i.xmin) OR x = i.xmin AND c::text::bigint < i.cmin::text::bigint)) THEN RAISE data_exception; END IF; END`

// examineNew reports whether a partition that is not known has brought rows with it. It returns the
// family without the new partitions that are locked, so that the next look examines them.
func (s session) examineNew(ctx context.Context, f family, known map[uint32]uint32) (examined family, filled bool) {
	const dataException, noPrivilege = "22000", "42501"
	for _, m := range f {
		if _, old := known[m.ID]; !old && m.Kind == "r" {
			err := s.try(ctx, "DO "+literal(fmt.Sprintf(olderRowsSQL, m.Name, m.ID)))
			refusal, refused := errors.AsType[*pgconn.PgError](err)
			switch {
			case err == nil:
			case refused && refusal.Code == dataException:
				filled = true
			case refused && refusal.Code == noPrivilege:
				filled = filled || !s.untouched(ctx, family{m})
			default:
				continue
			}
		}
		examined = append(examined, m)
	}
	return examined, filled
}

// untouched reports whether a table has certainly never had a row.
func (s session) untouched(ctx context.Context, f family) bool {
	size := "0"
	for _, m := range f {
		size += fmt.Sprintf(" + pg_relation_size(%d::oid)", m.ID)
	}
	return s.try(ctx, "DO 'BEGIN IF "+size+" > 0 THEN RAISE data_exception; END IF; END'") == nil
}

// incident reports that changes have no events. The position tells repeated incidents apart.
func (r *copier) incident(ctx context.Context, cause string) error {
	return r.sink.Incident(ctx, errdefs.WithRemedy(fmt.Errorf("%s; some changes after position %s may have no events", cause, r.Read), reconcile))
}
