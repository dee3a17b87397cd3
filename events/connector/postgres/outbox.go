package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/outbox"
)

// An outbox may be behind PgBouncer in its transaction mode. So its session has no settings and no named
// statements, and each exchange is one transaction.

const (
	// maxRowMessage covers the largest row that outbox.Limits allows.
	maxRowMessage = 7 << 20
	// overdue is how long a row may wait before the status names the outbox.
	overdue = time.Minute
	// undefinedTable is an SQLSTATE.
	undefinedTable = "42P01"

	// A deletion that the server forgot would repeat its calls. The table's statistics are usually
	// those of an empty one, so the planner would read and sort a whole backlog for each batch.
	settingsSQL = `SELECT set_config('synchronous_commit', 'on', true), set_config('enable_seqscan', 'off', true),
		set_config('enable_bitmapscan', 'off', true), set_config('enable_sort', 'off', true), set_config('jit', 'off', true)`
	deleteSQL = `DELETE FROM covey_outbox WHERE seq = ANY (ARRAY(SELECT seq FROM json_to_recordset($1::json) AS moved (seq bigint)))
		AND id || '' IN (SELECT id FROM json_to_recordset($1::json) AS moved (id text))`
	ageSQL     = `greatest(extract(epoch FROM clock_timestamp() - created_at) * 1000, 0)::bigint::text`
	columnsSQL = `seq::text, id, name, options, payload, ` + ageSQL
	// nextSQL ends a batch once it has 320 KiB, which is about what one transfer takes.
	nextSQL = `SELECT ` + columnsSQL + ` FROM (
			SELECT *, sum(octet_length(payload) + octet_length(options)) OVER (ORDER BY seq ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS before
			FROM (
				SELECT * FROM covey_outbox WHERE app = $1 AND split_part(name, ':', 1) IN (SELECT json_array_elements_text($2::json))
					AND (` + outbox.Limits + `) IS TRUE ORDER BY seq LIMIT $3
			) AS oldest
		) AS sized WHERE coalesce(before, 0) < 327680 ORDER BY sized.seq`
	findSQL   = `SELECT ` + columnsSQL + ` FROM covey_outbox WHERE app = $1 AND id = $2 AND (` + outbox.Limits + `) IS TRUE`
	countSQL  = `SELECT count(*)::text FROM (SELECT FROM covey_outbox WHERE app = $1 LIMIT 100000) AS counted`
	oldestSQL = `SELECT left(app, 80), left(name, 80), ` + ageSQL + ` FROM covey_outbox ORDER BY seq LIMIT 1`
)

// statement is SQL with its arguments.
type statement struct {
	sql  string
	args []string
}

// exchange runs statements in one transaction on the client's lasting session, and returns their rows. They must be safe to repeat.
func (c client) exchange(ctx context.Context, statements ...statement) (results []*pgconn.Result, err error) {
	var s session
	select {
	case s = <-c.lasting:
		defer func() { c.lasting <- s }()
	case <-ctx.Done():
		return nil, fmt.Errorf("an earlier query has not ended: %w", ctx.Err())
	}
	if s.PgConn != nil {
		if results, err = s.runBatch(ctx, statements); err == nil {
			return results, nil
		}
		s.close() // the server may have closed it while it was idle
	}
	if s, err = c.login(ctx, c.plainConfig()); err != nil {
		return nil, err
	}
	results, err = s.runBatch(ctx, statements)
	return results, explainOutbox(err)
}

// runBatch returns one result for each statement, once the server has committed them.
func (s session) runBatch(ctx context.Context, statements []statement) ([]*pgconn.Result, error) {
	batch := new(pgconn.Batch) // running it changes it, so it cannot be run again
	for _, st := range append([]statement{{sql: settingsSQL}}, statements...) {
		args := make([][]byte, len(st.args))
		for i, arg := range st.args {
			args[i] = []byte(arg)
		}
		batch.ExecParams(st.sql, args, nil, nil, []int16{pgproto3.BinaryFormat}) // all columns are text or bytea, which that leaves as they are
	}
	results, err := s.ExecBatch(ctx, batch).ReadAll()
	if err != nil {
		return nil, err
	} else if len(results) != 1+len(statements) {
		return nil, errMalformed
	}
	return results[1:], nil
}

func (c client) plainConfig() *pgconn.Config {
	config := c.config.Copy()
	config.RuntimeParams = map[string]string{"application_name": application, "client_encoding": "UTF8"}
	config.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		frontend := pgproto3.NewFrontend(r, w)
		frontend.SetMaxBodyLen(maxRowMessage)
		return frontend
	}
	return config
}

func explainOutbox(err error) error {
	server, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err
	}
	return connector.Explain(server, map[string]string{
		undefinedTable: "create the table with the SQL that `covey outbox migration` prints",
		"42501":        "the connection's user needs GRANT SELECT, DELETE ON covey_outbox",
	}[server.Code])
}

// Rows implements connector.Outbox.
func (c client) Rows(ctx context.Context, f *connector.Feed, q connector.RowQuery) (rows []*connector.Row, _ error) {
	var statements []statement
	if len(q.Delete) > 0 {
		statements = append(statements, statement{deleteSQL, []string{asJSON(q.Delete)}})
	}
	if q.ID != "" {
		statements = append(statements, statement{findSQL, []string{f.App, q.ID}})
	} else {
		statements = append(statements, statement{nextSQL, []string{f.App, asJSON(q.Tasks), strconv.Itoa(connector.MaxRows)}})
	}
	results, err := c.exchange(ctx, statements...)
	if err != nil {
		return nil, err
	}
	for _, fields := range results[len(results)-1].Rows {
		seq, err := strconv.ParseInt(string(fields[0]), 10, 64)
		age, ageErr := strconv.ParseInt(string(fields[5]), 10, 64)
		if err != nil || ageErr != nil {
			return nil, errMalformed
		}
		rows = append(rows, &connector.Row{Seq: seq, Id: string(fields[1]), Name: string(fields[2]), Options: fields[3], Payload: fields[4], AgeMs: age})
	}
	return rows, nil
}

func asJSON[T any](list []T) string {
	encoded, _ := json.Marshal(append([]T{}, list...)) // numbers and strings
	return string(encoded)
}

// checkOutbox verifies the user's rights. The table may be missing, because the migration of the same deploy may create it.
func (c client) checkOutbox(ctx context.Context, f *connector.Feed) error {
	_, err := c.Rows(ctx, f, connector.RowQuery{Delete: []connector.RowKey{{}}})
	if server, ok := errors.AsType[*pgconn.PgError](err); ok && server.Code == undefinedTable {
		return nil
	}
	return err
}

// outboxLag counts the app's rows. It fails if the oldest row is overdue, even one of another app, which nobody may be reading.
func (c client) outboxLag(ctx context.Context, f *connector.Feed) (uint64, error) {
	results, err := c.exchange(ctx, statement{countSQL, []string{f.App}}, statement{sql: oldestSQL})
	if err != nil || len(results[1].Rows) == 0 {
		return 0, err
	}
	waiting, _ := strconv.ParseUint(string(results[0].Rows[0][0]), 10, 64) // the count only informs
	oldest := results[1].Rows[0]
	ms, _ := strconv.ParseInt(string(oldest[2]), 10, 64)
	if age := time.Duration(ms) * time.Millisecond; age > overdue {
		return waiting, errdefs.WithRemedy(fmt.Errorf("it is falling behind: its oldest row calls %s/%s, and has waited for %v", oldest[0], oldest[1], age.Round(time.Second)),
			"check that this task is deployed, and that an outbox of that app lists it; rows name the app in COVEY_APP")
	}
	return waiting, nil
}
