package egress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/failover"
	"github.com/covey-dev/covey/internal/netpolicy"
)

// dialTimeout bounds the attempt at each address of a host.
const dialTimeout = 10 * time.Second

// MaxHeader limits a response's header. Parsed, one of many short lines takes over ten times as much.
const MaxHeader = 32 << 10

// Config configures a Client.
type Config struct {
	// Allowed lists non-public networks that may be reached. Default none.
	Allowed []netip.Prefix
	// Proxy, if set, carries the connections to public addresses.
	Proxy *Proxy
	// ClusterPort, if set, recognizes the cluster's own ports, which are not public.
	ClusterPort func(netip.AddrPort) bool
	// Ceilings, if set, returns the network ceilings of an app and of the cluster.
	Ceilings func(app string) (ofApp, ofCluster netpolicy.List)
	// Timeout limits a request, including reading its response. Default 30s.
	Timeout time.Duration
	// MaxResponseBytes limits how much of a response body is read. Default 64 KiB.
	MaxResponseBytes int64
}

// DefaultConfig returns the default configuration.
func DefaultConfig() Config {
	return Config{Timeout: 30 * time.Second, MaxResponseBytes: 64 << 10}
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Timeout > 0, "timeout: must be positive")
	errs.Check(c.MaxResponseBytes >= 0, "response limit: must not be negative")
	return errs.Err()
}

// Client sends requests. It is safe for concurrent use.
type Client struct {
	cfg  Config
	http *http.Client
}

// New returns a Client. The caller must call Close.
func New(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure outbound requests: %w", err)
	}
	c := &Client{cfg: cfg}
	c.http = c.newHTTP(netpolicy.Policy{})
	return c, nil
}

func (c *Client) newHTTP(rules netpolicy.Policy) *http.Client {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, address, rules) }
	return &http.Client{
		Timeout:       c.cfg.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: dial, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
			MaxIdleConns: 64, MaxIdleConnsPerHost: 4, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: MaxHeader,
			// By default, a server may send megabytes before they are read.
			HTTP2: &http.HTTP2Config{MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerStream: 64 << 10},
		},
	}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Response is a buffered HTTP response. A non-2xx status is not an error.
type Response struct {
	Status int
	Header http.Header
	// Body is truncated to Config.MaxResponseBytes.
	Body []byte
}

// Send sends one request for an app and reads its response.
func (c *Client) Send(ctx context.Context, app string, req *http.Request) (*Response, error) {
	if err := CheckURL(req.URL); err != nil {
		return nil, err
	}
	var rules netpolicy.Policy
	if c.cfg.Ceilings != nil {
		rules.AppCeiling, rules.ClusterCeiling = c.cfg.Ceilings(app)
	}
	client := c.http
	if len(rules.AppCeiling)+len(rules.ClusterCeiling) > 0 {
		client = c.newHTTP(rules) // a pooled connection would skip the check
		defer client.CloseIdleConnections()
	}
	resp, err := client.Do(req.WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("send request: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, c.cfg.MaxResponseBytes))
	if err != nil {
		return nil, fmt.Errorf("read response from %s: %w", req.URL.Host, err)
	}
	return &Response{Status: resp.StatusCode, Header: resp.Header, Body: body}, nil
}

// CheckURL performs the checks that need no connection. The URL must be absolute, use
// http or https, and contain no credentials.
func CheckURL(u *url.URL) error {
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return fmt.Errorf("%w: the scheme %q is neither http nor https", ErrForbidden, u.Scheme)
	case u.Hostname() == "":
		return fmt.Errorf("%w: the URL has no host", ErrForbidden)
	case u.User != nil:
		return fmt.Errorf("%w: the URL contains credentials", ErrForbidden)
	}
	return nil
}

// ErrForbidden means that the network rules do not allow an address. Nothing was sent.
var ErrForbidden = errors.New("forbidden")

// Dial opens a TCP connection, through the proxy if there is one. It treats the address as a
// function's only network entry, in place of rules.Allow. It returns ErrForbidden if the
// other rules forbid every address of the host.
func (c *Client) Dial(ctx context.Context, address string, rules netpolicy.Policy) (net.Conn, error) {
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	rules.Allow = netpolicy.List{netpolicy.Internet, address}
	if err := rules.CheckLookup(host); err != nil && net.ParseIP(host) == nil && host != "localhost" {
		return nil, fmt.Errorf("%s is %w: %w", address, ErrForbidden, err)
	}
	addrs, err := c.cfg.Proxy.Lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		addrs = []netip.Addr{{}} // the proxy resolves it
	}
	var allowed []netpolicy.Destination
	for _, addr := range addrs {
		d := netpolicy.Destination{Addr: addr, Port: uint16(port), Names: []string{host}}
		d.Cluster = c.cfg.ClusterPort != nil && c.cfg.ClusterPort(netip.AddrPortFrom(d.Addr, d.Port))
		if refusal := c.check(d, rules); refusal == nil {
			allowed = append(allowed, d)
		} else if err == nil {
			err = fmt.Errorf("%s is %w: %w", address, ErrForbidden, refusal)
		}
	}
	if len(allowed) == 0 {
		return nil, err
	}
	return failover.Connect(ctx, failover.NewHosts(allowed...), c.dialChecked, func(late net.Conn) { _ = late.Close() })
}

func (c *Client) dialChecked(ctx context.Context, d netpolicy.Destination) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.cfg.Proxy.Dial(ctx, d)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// check is rules.Check with the node's allowed networks, and without advice for functions.
func (c *Client) check(d netpolicy.Destination, rules netpolicy.Policy) error {
	if slices.ContainsFunc(c.cfg.Allowed, func(p netip.Prefix) bool { return p.Contains(d.Addr) }) {
		rules.ClusterPrivate = rules.Allow
	}
	switch err := (&netpolicy.Policy{Allow: rules.Allow, ClusterPrivate: rules.Allow}).Check(d); {
	case err != nil:
		return errors.New("it is not public, and can be reached only by its exact address, if at all")
	case rules.App == "" && !d.Public() && len(rules.ClusterPrivate) == 0: // an app's approvals do not cover a caller's URL
		return errors.New("it is not public; use a connection that an admin has approved, or start the nodes with --allow-outbound")
	}
	return rules.Check(d)
}
