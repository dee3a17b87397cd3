package postgres

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/failover"
)

// session is one connection.
type session struct{ *pgconn.PgConn }

// connect opens a session, which is one for replication if that is set.
func (c client) connect(ctx context.Context, replication bool) (session, error) {
	config := c.config.Copy()
	if replication { // a new slot waits for open transactions, which blocks nothing; for the encoding, see charset
		config.RuntimeParams["replication"] = "database"
		config.RuntimeParams["lock_timeout"] = "0"
		config.RuntimeParams["client_encoding"] = "SQL_ASCII"
	}
	s, err := c.login(ctx, config)
	if err == nil && !replication && s.ParameterStatus("server_encoding") == "SQL_ASCII" {
		if err = explain(s.Exec(ctx, "SET client_encoding = SQL_ASCII").Close()); err != nil { // names need not be UTF-8 either
			s.close()
		}
	}
	return s, err
}

// login opens a session on the primary.
func (c client) login(ctx context.Context, config *pgconn.Config) (session, error) {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	// A standby fails the login, so the winner is a primary. The library would try the hosts in turn.
	conn, err := failover.Connect(ctx, c.hosts, func(ctx context.Context, host pgconn.FallbackConfig) (*pgconn.PgConn, error) {
		one := config.Copy()
		one.Host = host.Host
		one.Port = host.Port
		one.TLSConfig = host.TLSConfig
		conn, err := pgconn.ConnectConfig(ctx, one)
		if failed, ok := errors.AsType[*pgconn.ConnectError](err); ok {
			err = loginError{failed.Unwrap()} // without the user and the database, which are the same for all hosts
		}
		return conn, err
	}, func(late *pgconn.PgConn) { session{late}.close() })
	return session{conn}, explain(err)
}

// loginError is a failure to open a session on one host.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// close does nothing for the zero session.
func (s session) close() {
	if s.PgConn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), grace)
		defer cancel()
		_ = s.Close(ctx) // nothing is pending
	}
}

// with calls do with a new session.
func (c client) with(ctx context.Context, replication bool, do func(session) error) error {
	s, err := c.connect(ctx, replication)
	if err != nil {
		return err
	}
	defer s.close()
	return explain(do(s))
}

// remedies holds the likely fix for an SQLSTATE.
var remedies = map[string]string{
	"28P01": "check the user in the URL and --password-secret",
	"28000": "allow the nodes in pg_hba.conf, or remove sslmode=disable if the server wants TLS",
	"3D000": "check the database in the URL",
	"42501": "the user needs GRANT CREATE ON DATABASE, and the role that owns the tables",
	"42602": `write each table as in SQL, such as orders or shop."Order lines"`,
	"53300": "raise max_wal_senders or max_connections",
	"53400": "raise max_replication_slots",
	"55P03": "Covey retries until no vacuum, index build or migration locks the table",
}

// explain shortens an error and adds its likely fix.
func explain(err error) error {
	if server, ok := errors.AsType[*pgconn.PgError](err); ok {
		return connector.Explain(server, remedies[server.Code])
	} else if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return errdefs.WithRemedy(untrusted, "use a host name that the certificate has, and pass the server's CA with --server-ca; "+
			"or add ?sslmode=no-verify to the URL to trust any server")
	} else if _, ok := errors.AsType[loginError](err); ok && !explained(err) {
		return connector.Explain(err, "check the address and listen_addresses; a server without TLS needs postgres:// with ?sslmode=disable")
	}
	return err
}

func explained(err error) bool {
	_, remedy := errdefs.Explain(err, "")
	return remedy != ""
}

func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// query runs statements and returns the rows of the last one. A replication connection has no
// parameters, so each %s becomes an argument as a literal.
func (s session) query(ctx context.Context, sql string, args ...string) (rows [][]string, err error) {
	literals := make([]any, len(args))
	for i, arg := range args {
		literals[i] = literal(arg)
	}
	if len(args) > 0 {
		sql = fmt.Sprintf(sql, literals...)
	}
	results, err := s.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return nil, err
	}
	for _, fields := range results[len(results)-1].Rows {
		row := make([]string, len(fields))
		for i, field := range fields {
			row[i] = string(field)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// first returns n fields of a query's first row. Those that it lacks are empty, also after an error.
func (s session) first(ctx context.Context, n int, sql string, args ...string) ([]string, error) {
	rows, err := s.query(ctx, sql, args...)
	row := make([]string, n)
	if len(rows) > 0 {
		copy(row, rows[0])
	}
	return row, err
}

// try runs a statement that may well fail, and keeps the failure out of the server's log. It waits
// only briefly for a lock. Otherwise the server would cancel an autovacuum that holds it, and a
// migration could queue up behind the statement, with the application's queries behind that.
func (s session) try(ctx context.Context, statement string) error {
	row, err := s.first(ctx, 1, "SET LOCAL lock_timeout = '100ms'; SET covey.result = ''; DO %s; SELECT current_setting('covey.result')",
		"BEGIN EXECUTE "+literal(statement)+"; EXCEPTION WHEN OTHERS THEN PERFORM set_config('covey.result', SQLSTATE || ' ' || SQLERRM, false); END")
	if code, message, failed := strings.Cut(row[0], " "); failed {
		return &pgconn.PgError{Severity: "ERROR", Code: code, Message: message}
	}
	return err
}
