package workerd

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// This file carries a Hyperdrive binding's connections to its database. Drivers speak plain text to Hyperdrive, and
// leave TLS to it.

const connectTimeout = 10 * time.Second

// database is what a binding's URL says.
type database struct {
	scheme, user, password, name string
	host, port                   string
	// secure is nil if the URL turns TLS off.
	secure *tls.Config
}

// parseDatabase reads the URL in a binding's variable. Its errors do not quote it, because it holds a password.
func parseDatabase(binding string, variables map[string]string) (database, error) {
	u, err := url.Parse(variables[binding])
	if err != nil || u.Hostname() == "" {
		return database{}, covey.Errorf("BadBinding", "the secret %s must be a URL such as postgres://USER:PASSWORD@HOST/DATABASE", binding)
	}
	db := database{scheme: u.Scheme, user: u.User.Username(), name: strings.TrimPrefix(u.Path, "/"), host: u.Hostname()}
	db.password, _ = u.User.Password()
	switch u.Scheme {
	case "postgres", "postgresql":
		db.port = cmp.Or(u.Port(), "5432")
		if db.secure, err = tlsOf(u, variables); err != nil {
			return db, covey.Errorf("BadBinding", "the URL in %s: %v", binding, err)
		}
	case "mysql":
		db.port = cmp.Or(u.Port(), "3306")
		if u.RawQuery != "sslmode=disable" {
			return db, covey.Errorf("BadBinding", "Covey can neither verify a MySQL server nor encrypt for it; to accept that, "+
				"give the URL in %s the one option ?sslmode=disable", binding)
		}
	default:
		return db, covey.Errorf("BadBinding", "the URL in %s must have the scheme postgres or mysql", binding)
	}
	return db, nil
}

// tlsOf verifies the server in every mode of libpq but disable, as Cloudflare does. Providers hand out URLs with
// require, so that is no owner's choice to trust any server. no-verify is, and comes from node-postgres.
func tlsOf(u *url.URL, variables map[string]string) (*tls.Config, error) {
	config := &tls.Config{ServerName: u.Hostname()}
	switch mode := u.Query().Get("sslmode"); mode {
	case "disable":
		return nil, nil
	case "no-verify":
		config.InsecureSkipVerify = true
	case "", "allow", "prefer", "require", "verify-ca", "verify-full":
	default:
		return nil, fmt.Errorf("sslmode %.20q: want verify-full, no-verify or disable", mode)
	}
	if name := u.Query().Get("sslrootcert"); name != "" && name != "system" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(variables[name])) {
			return nil, fmt.Errorf("sslrootcert %.64q must name a secret that holds a PEM certificate, and that covey.yaml lists under secrets", name)
		}
	}
	return config, nil
}

// databaseSocket has a short name whatever that of the binding.
func (h *host) databaseSocket(binding string) string {
	return h.socket(fmt.Sprintf("%.8x", sha256.Sum256([]byte(binding))))
}

// serveDatabases listens for each binding until the process exits. The node bounds an instance's connections.
func (h *host) serveDatabases() error {
	served := map[string]bool{}
	for _, w := range h.bundle.Workers {
		for _, b := range w.Bindings {
			if b.Kind != Hyperdrive || served[b.Name] {
				continue
			}
			served[b.Name] = true
			db, err := parseDatabase(b.Name, h.variables)
			if err != nil {
				return err
			}
			listener, err := net.Listen("unix", h.databaseSocket(b.Name))
			if err != nil {
				return err
			}
			go db.serve(listener, b.Name)
		}
	}
	return nil
}

func (db database) serve(listener net.Listener, binding string) {
	for {
		client, err := listener.Accept()
		if err != nil { // there are no descriptors
			time.Sleep(100 * time.Millisecond)
			continue
		}
		go func() {
			defer client.Close()
			server, err := db.dial()
			if err != nil {
				fmt.Fprintf(os.Stderr, "[ERROR] covey: connect %s to its database: %v\n", binding, err)
				return
			}
			go func() {
				defer server.Close()
				_, _ = io.Copy(server, client) // either side's end is the connection's
			}()
			_, _ = io.Copy(client, server)
		}()
	}
}

// dial connects, and negotiates TLS with PostgreSQL's SSLRequest.
func (db database) dial() (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(db.host, db.port), connectTimeout)
	if err != nil {
		return nil, fmt.Errorf("%w; a private address must be under network in covey.yaml", err)
	}
	if db.secure == nil {
		return conn, nil
	}
	_ = conn.SetDeadline(time.Now().Add(connectTimeout)) // the next call reports a closed connection
	defer conn.SetDeadline(time.Time{})
	var answer [1]byte
	if _, err = io.WriteString(conn, "\x00\x00\x00\x08\x04\xd2\x16\x2f"); err == nil {
		_, err = io.ReadFull(conn, answer[:])
	}
	switch {
	case err != nil:
		err = fmt.Errorf("%w; a private address must be under network in covey.yaml", err)
	case answer[0] == 'S':
		secure := tls.Client(conn, db.secure)
		if err = secure.Handshake(); err == nil {
			return secure, nil
		}
		err = fmt.Errorf("%w; use a host name that the certificate has, and add sslrootcert=SECRET to the URL for a secret "+
			"with the server's CA, or sslmode=no-verify to trust any server", err)
	default:
		err = errors.New("the server has no TLS; turn that on, or add sslmode=disable to the URL for plain text")
	}
	return nil, errors.Join(err, conn.Close())
}
