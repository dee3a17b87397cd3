// Package postgres copies the changes of PostgreSQL tables into a source's stream, through logical
// replication with pgoutput.
//
// Each source has a publication and a slot, both named by its feed's Group. The leader reads the
// slot. It commits events together with its position, and only then confirms that position to the
// server. A new leader skips what the server sends again, so each change is copied once.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/covey-dev/covey/events/connector"
)

// Engine describes PostgreSQL, from version 13.
func Engine() connector.Engine {
	return connector.Engine{Name: "postgres", Port: 5432, Kinds: []string{"postgres"}, Copies: true, Open: open}
}

// client opens a connection for each operation, since they are seconds apart.
type client struct{ config *pgconn.Config }

// maxMessage bounds the memory for one row.
const maxMessage = 256 << 20

// open builds the configuration by hand. The library would otherwise take passwords and
// certificates from the node's environment and files.
func open(s *connector.Server) (connector.Client, error) {
	mode := s.Query.Get("sslmode")
	s.Query.Del("sslmode")
	switch {
	case len(s.Query) > 0:
		return nil, errors.New("the only option of a PostgreSQL URL is sslmode")
	case s.User == "" || s.Path == "":
		return nil, errors.New("the URL needs a user and a database, as in postgres://USER@HOST/DATABASE")
	case mode == "require" && s.TLS.RootCAs == nil:
		s.TLS.InsecureSkipVerify = true // as in libpq
	case mode != "" && mode != "disable" && mode != "require" && mode != "verify-full":
		return nil, fmt.Errorf("sslmode %q: want disable, require or verify-full", mode)
	}
	config, err := pgconn.ParseConfig((&url.URL{Scheme: "postgres", Host: "unused", RawQuery: "sslmode=disable"}).String())
	if err != nil {
		return nil, err
	}
	config.User, config.Password, config.Database, config.DialFunc, config.Fallbacks = s.User, s.Password, s.Path, s.Dial, nil
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil } // Dial checks the name
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	config.RuntimeParams = map[string]string{
		"application_name": "covey", "client_encoding": "UTF8", "DateStyle": "ISO", "TimeZone": "UTC", "standard_conforming_strings": "on",
		"wal_sender_timeout": "15s", // frees the slot of a leader that has vanished
	}
	for _, address := range s.Addresses {
		host, service, _ := net.SplitHostPort(address) // the connector has built it
		port, err := strconv.ParseUint(service, 10, 16)
		if err != nil || strings.HasPrefix(host, "/") {
			return nil, fmt.Errorf("%q is not HOST:PORT", address)
		}
		next := &pgconn.FallbackConfig{Host: host, Port: uint16(port)}
		if s.Secure || mode != "" && mode != "disable" {
			next.TLSConfig = s.TLS.Clone()
			next.TLSConfig.ServerName = host
		}
		config.Fallbacks = append(config.Fallbacks, next)
	}
	first := config.Fallbacks[0]
	config.Host, config.Port, config.TLSConfig, config.Fallbacks = first.Host, first.Port, first.TLSConfig, config.Fallbacks[1:]
	return client{config}, nil
}

// session is one connection.
type session struct{ *pgconn.PgConn }

// with calls do with a new connection, which is one for replication if that is set.
func (c client) with(ctx context.Context, replication bool, do func(session) error) error {
	config := c.config.Copy()
	if replication {
		config.RuntimeParams["replication"] = "database"
	}
	connecting, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	conn, err := pgconn.ConnectConfig(connecting, config)
	if err != nil {
		return explain(err)
	}
	defer func() { _ = conn.Close(ctx) }() // nothing is pending
	conn.Frontend().SetMaxBodyLen(maxMessage)
	return explain(do(session{conn}))
}

// remedies holds the likely fix for an SQLSTATE.
var remedies = map[string]string{
	"28P01": "check the user in the URL and --password-secret",
	"28000": "allow the nodes in pg_hba.conf, or use postgres+tls:// if the server wants TLS",
	"3D000": "check the database in the URL",
	"42501": "the user needs GRANT CREATE ON DATABASE, and the role that owns the tables",
	"42602": `write each table as in SQL, such as orders or shop."Order lines"`,
	"53300": "raise max_wal_senders or max_connections",
	"53400": "raise max_replication_slots",
}

// explain shortens an error and adds its likely fix.
func explain(err error) error {
	if server, ok := errors.AsType[*pgconn.PgError](err); ok {
		return connector.Explain(server, remedies[server.Code])
	} else if connect, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		return connector.Explain(connect.Unwrap(), "check the address, listen_addresses, and whether the server has TLS")
	}
	return err
}

// query runs statements and returns the rows of the last one. A replication connection has no
// parameters, so each %s becomes an argument as a literal.
func (s session) query(ctx context.Context, sql string, args ...string) (rows [][]string, err error) {
	literals := make([]any, len(args))
	for i, arg := range args {
		literals[i] = "'" + strings.ReplaceAll(arg, "'", "''") + "'"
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

// first returns the first row of a query, padded to n fields, or nil.
func (s session) first(ctx context.Context, n int, sql string, args ...string) ([]string, error) {
	rows, err := s.query(ctx, sql, args...)
	if len(rows) == 0 {
		return nil, err
	}
	return append(rows[0], make([]string, n)...)[:n], nil
}

// Check implements connector.Client.
func (c client) Check(ctx context.Context, f *connector.Feed) error {
	return c.with(ctx, false, func(s session) error {
		row, err := s.first(ctx, 3, `SELECT current_setting('wal_level'), quote_ident(rolname),
			rolreplication OR rolsuper OR EXISTS (SELECT FROM pg_roles WHERE rolname = 'rds_replication' AND pg_has_role(oid, 'member'))
			FROM pg_roles WHERE rolname = current_user`)
		switch {
		case row == nil:
			return cmp.Or(err, errors.New("the server did not answer as PostgreSQL does"))
		case row[0] != "logical":
			return fmt.Errorf("wal_level is %s; run ALTER SYSTEM SET wal_level = logical, and restart the server", row[0])
		case row[2] != "t":
			return fmt.Errorf("the user may not replicate; run ALTER ROLE %s REPLICATION", row[1])
		case f == nil:
			return nil
		}
		tables, err := s.tables(ctx, f)
		if err == nil { // the connection closes without a commit
			_, err = s.query(ctx, "BEGIN; CREATE PUBLICATION covey_check FOR TABLE "+tables)
		}
		return err
	})
}

// tables checks the source's tables and returns their quoted names as a list. Without the check,
// publishing a table that has no replica identity would make the application's updates fail.
func (s session) tables(ctx context.Context, f *connector.Feed) (string, error) {
	var quoted []string
	for _, name := range f.Source.GetTables() {
		row, err := s.first(ctx, 2, `WITH RECURSIVE family(member) AS (SELECT to_regclass(%s)::oid UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = member)
			SELECT t::text, (SELECT min(oid::regclass::text) FROM pg_class JOIN family ON oid = member WHERE relkind = 'r' AND relreplident <> 'f')
			FROM to_regclass(%[1]s) t WHERE t IS NOT NULL`, name)
		switch {
		case row == nil:
			return "", cmp.Or(err, fmt.Errorf("there is no table %s; write SCHEMA.TABLE if it is not on the user's search path", name))
		case row[1] != "":
			return "", fmt.Errorf("table %s does not log its old rows; run ALTER TABLE %[1]s REPLICA IDENTITY FULL", row[1])
		}
		quoted = append(quoted, row[0])
	}
	return strings.Join(quoted, ", "), nil
}

// Lag implements connector.Client.
func (c client) Lag(ctx context.Context, f *connector.Feed) (retained uint64, _ error) {
	err := c.with(ctx, false, func(s session) error {
		row, err := s.first(ctx, 4, `SELECT greatest(pg_current_wal_lsn() - restart_lsn, 0)::bigint, wal_status, active, confirmed_flush_lsn
			FROM pg_replication_slots WHERE slot_name = %s`, f.Group)
		if row == nil {
			return cmp.Or(err, fmt.Errorf("there is no slot %s; see the leader's log", f.Group))
		}
		switch retained, _ = strconv.ParseUint(row[0], 10, 64); {
		case row[1] == "lost":
			return errLost(f)
		case row[3] == "":
			return fmt.Errorf("slot %s is not ready; it waits for the transactions that were open when it was created", f.Group)
		case row[2] != "t":
			return fmt.Errorf("no node reads slot %s, which holds back %d MiB of write-ahead log; see the leader's log", f.Group, retained>>20)
		}
		return s.published(ctx, f)
	})
	return retained, err
}

// published verifies that the changes of every table reach the slot. A table that was dropped and
// created again has silently left the publication.
func (s session) published(ctx context.Context, f *connector.Feed) error {
	if _, err := s.tables(ctx, f); err != nil {
		return err
	}
	for _, name := range f.Source.GetTables() {
		row, err := s.first(ctx, 1, "SELECT 1 FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = %s AND prrelid = to_regclass(%s)", f.Group, name)
		if row == nil {
			return cmp.Or(err, fmt.Errorf("the changes of table %s are being missed; run ALTER PUBLICATION %s ADD TABLE %[1]s", name, f.Group))
		}
	}
	return nil
}

func errLost(f *connector.Feed) error {
	return fmt.Errorf("the server has lost slot %s, and with it some changes; delete the source and create it again", f.Group)
}

// Release implements connector.Client. It fails while the slot is still being read.
func (c client) Release(ctx context.Context, f *connector.Feed) error {
	return c.with(ctx, false, func(s session) error {
		_, err := s.query(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = %s", f.Group)
		if err == nil {
			_, err = s.query(ctx, "DROP PUBLICATION IF EXISTS "+f.Group)
		}
		return err
	})
}

// Close implements connector.Client.
func (client) Close() {}
