package connector

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Server is a connection with its secrets opened.
type Server struct {
	// Addresses holds at least one HOST:PORT.
	Addresses []string
	// User and Password may be empty.
	User, Password string
	// Path and Query are those of the URL. Path has no leading slash.
	Path  string
	Query url.Values
	// TLS has the connection's CA and client certificate, and no server name. It is never nil.
	TLS *tls.Config
	// Secure means that the URL's scheme ends in +tls, or that the connection has certificates.
	Secure bool
	// Dial obeys the app's network ceiling. An engine must make every connection with it,
	// including those to addresses that the server names.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// parseURL accepts ENGINE[+tls]://[USER@]HOST[:PORT][,HOST…][/PATH][?QUERY]. Its errors do not
// quote the URL, which may hold a password.
func parseURL(engines []Engine, text string) (*Engine, *Server, error) {
	var schemes []string
	for _, e := range engines {
		schemes = append(schemes, e.Name+"://")
	}
	scheme, rest, _ := strings.Cut(text, "://")
	name, secure := strings.CutSuffix(strings.Replace(scheme, "postgresql", "postgres", 1), "+tls")
	i := slices.IndexFunc(engines, func(e Engine) bool { return e.Name == name })
	if i < 0 {
		return nil, nil, fmt.Errorf("the URL must start with one of %s, aws://, https:// or smtp://", strings.Join(schemes, ", "))
	}
	end := strings.IndexAny(rest+"/", "/?")
	start := strings.LastIndexByte(rest[:end], '@') + 1
	u, err := url.Parse("x://" + rest[:start] + "host" + rest[end:]) // net/url refuses a list of hosts
	if err == nil {
		_, err = url.ParseQuery(u.RawQuery) // Query would hide a malformed password
	}
	if err != nil || strings.ContainsAny(rest[end:], "@#") {
		return nil, nil, errors.New("the URL is malformed; percent-encode its special characters")
	}
	s := &Server{User: u.User.Username(), Path: strings.TrimPrefix(u.Path, "/"), Query: u.Query(), Secure: secure}
	if _, has := u.User.Password(); has || s.Query.Has("password") {
		return nil, nil, errors.New("the URL must not hold a password; store it with `covey secret set NAME`, and pass --password-secret NAME")
	}
	for address := range strings.SplitSeq(rest[start:end], ",") {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			host = strings.Trim(address, "[]")
		}
		if host == "" {
			return nil, nil, errors.New("the URL has no host")
		} else if _, err := strconv.ParseUint(cmp.Or(port, "0"), 10, 16); err != nil {
			return nil, nil, errors.New("the URL's port is not a number up to 65535")
		}
		s.Addresses = append(s.Addresses, net.JoinHostPort(host, cmp.Or(port, strconv.Itoa(engines[i].Port))))
	}
	return &engines[i], s, nil
}

// open returns a client for c, which need not be stored yet. Its process starts at its first use.
func (m *Manager) open(ctx context.Context, c *clusterpb.Connection) (*Engine, Client, error) {
	engine, _, err := parseURL(m.cfg.Engines, c.GetUrl())
	if err != nil {
		return nil, nil, err
	}
	login := &connectorpb.Envelope_Login{Url: c.GetUrl(), Ca: c.GetCa(), Certificate: c.GetCertificate()}
	for name, value := range map[*string]*[]byte{&c.PasswordSecret: &login.Password, &c.KeySecret: &login.Key} {
		if *name != "" {
			if *value, err = m.cfg.Secret(ctx, c.GetApp(), *name); err != nil {
				return nil, nil, err
			}
		}
	}
	return engine, m.newClient(c, login), nil
}

// openEngine returns the engine's own client. It runs in the connection's process.
func openEngine(engines []Engine, c *connectorpb.Envelope_Login, dial func(context.Context, string, string) (net.Conn, error)) (Client, error) {
	engine, s, err := parseURL(engines, c.GetUrl())
	if err != nil {
		return nil, err
	}
	password := c.GetPassword()
	key := c.GetKey()
	s.Password = strings.TrimRight(string(password), "\r\n")
	s.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if c.GetCa() != "" {
		s.TLS.RootCAs = x509.NewCertPool()
		if !s.TLS.RootCAs.AppendCertsFromPEM([]byte(c.GetCa())) {
			return nil, errors.New("the CA is not a PEM certificate")
		}
	}
	if c.GetCertificate() != "" || key != nil {
		pair, err := tls.X509KeyPair([]byte(c.GetCertificate()), key)
		if err != nil {
			return nil, fmt.Errorf("a client certificate needs --client-cert and --key-secret, both in PEM: %w", err)
		}
		s.TLS.Certificates = []tls.Certificate{pair}
	}
	s.Secure = s.Secure || c.GetCa() != "" || key != nil
	s.Dial = dial
	return engine.Open(s)
}

// Probe sends a request, which may be empty, waits for the first byte of an answer, and closes conn.
// It tells a server that works from one that is frozen, whose kernel still accepts connections.
func Probe(ctx context.Context, conn net.Conn, request []byte) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, err := io.Copy(conn, bytes.NewReader(request))
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Explain adds a remedy to a failure, unless that is empty. Failures of TLS and of the network
// rules have their own.
func Explain(err error, remedy string) error {
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		remedy = "pass the server's CA with --server-ca"
	} else if _, other := errors.AsType[x509.HostnameError](err); other {
		remedy = "use a host name that the server's certificate has"
	}
	if remedy == "" || errors.Is(err, egress.ErrForbidden) {
		return err
	}
	return errdefs.WithRemedy(err, remedy)
}
