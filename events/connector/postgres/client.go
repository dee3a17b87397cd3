// Package postgres copies the changes of PostgreSQL tables into a source's stream, through logical
// replication with pgoutput. It also reads and deletes the rows of outboxes.
//
// Each source has a publication and a slot, both named by its feed's Group. The leader reads the
// slot. It commits events together with its position, and only then confirms that position to the
// server. A new leader skips what the server sends again, so each change is copied once.
//
// The leader also watches the catalog, for all that the log does not show: primary keys, and tables
// that have come, gone, or become unsafe to publish. See events/connector/DESIGN.md.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/failover"
)

// Engine describes PostgreSQL, from version 13.
func Engine() connector.Engine {
	return connector.Engine{Name: "postgres", Port: 5432, Kinds: []string{"postgres", "outbox"}, Copies: true, Open: open}
}

// client opens a connection for each operation, since they are seconds apart, except for those on an outbox.
type client struct {
	config *pgconn.Config // without a host
	hosts  *failover.Hosts[pgconn.FallbackConfig]
	// lasting holds the session for outboxes while nobody uses it. That is the zero session at first.
	lasting chan session
}

const (
	// application is the name under which the server sees Covey.
	application = "covey"
	// maxMessage bounds every message except a change.
	maxMessage = 1 << 20
	// grace is how long a statement may go on after its context is done. The server logs a canceled one as an error.
	grace = time.Second
)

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
	case mode == "no-verify" && s.TLS.RootCAs != nil:
		return nil, errors.New("sslmode=no-verify would ignore --server-ca; remove one of them")
	case mode == "no-verify": // unlike in libpq, require verifies, because providers put it in every URL
		s.TLS.InsecureSkipVerify = true
	case !slices.Contains([]string{"", "disable", "require", "verify-full"}, mode):
		return nil, fmt.Errorf("sslmode %q: want verify-full, no-verify or disable", mode)
	}
	config, err := pgconn.ParseConfig((&url.URL{Scheme: "postgres", Host: "unused", RawQuery: "sslmode=disable"}).String())
	if err != nil {
		return nil, err
	}
	config.User = s.User
	config.Password = s.Password
	config.Database = s.Path
	config.DialFunc = s.Dial
	config.Fallbacks = nil
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil } // Dial checks the name
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	config.RuntimeParams = map[string]string{
		"application_name": application, "client_encoding": "UTF8", "standard_conforming_strings": "on", "jit": "off",
		"DateStyle": "ISO", "TimeZone": "UTC", "IntervalStyle": "postgres", "bytea_output": "hex", "extra_float_digits": "3",
		"lock_timeout": "30s", "statement_timeout": "0", "synchronous_commit": "local", "default_transaction_read_only": "off",
		"wal_sender_timeout": "15s", // frees the slot of a leader that has vanished
	}
	config.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		frontend := pgproto3.NewFrontend(r, w)
		frontend.SetMaxBodyLen(maxMessage)
		return frontend
	}
	config.BuildContextWatcherHandler = func(c *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.DeadlineContextWatcherHandler{Conn: c.Conn(), DeadlineDelay: grace}
	}
	var hosts []pgconn.FallbackConfig
	for _, address := range s.Addresses {
		host, service, _ := net.SplitHostPort(address) // the connector has built it
		port, err := strconv.ParseUint(service, 10, 16)
		if err != nil || strings.HasPrefix(host, "/") {
			return nil, fmt.Errorf("%q is not HOST:PORT", address)
		}
		next := pgconn.FallbackConfig{Host: host, Port: uint16(port)}
		if s.Secure || mode != "disable" {
			next.TLSConfig = s.TLS.Clone()
			next.TLSConfig.ServerName = host
		}
		hosts = append(hosts, next)
	}
	c := client{config, failover.NewHosts(hosts...), make(chan session, 1)}
	c.lasting <- session{}
	return c, nil
}

// Close implements connector.Client.
func (c client) Close() {
	(<-c.lasting).close()
	c.lasting <- session{}
}
