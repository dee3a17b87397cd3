package egress

import (
	"cmp"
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

	"github.com/covey-dev/covey/internal/netpolicy"
)

// dialTimeout is divided among the addresses of a host.
const dialTimeout = 10 * time.Second

// Config configures a Client.
type Config struct {
	// Allowed lists non-public networks that may be reached. Default none.
	Allowed []netip.Prefix
	// Proxy, if set, carries the connections to public addresses.
	Proxy *Proxy
	// ClusterPort, if set, recognizes the cluster's own ports, which are not public.
	ClusterPort func(netip.AddrPort) bool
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
	var errs []error
	if c.Timeout <= 0 {
		errs = append(errs, errors.New("timeout: must be positive"))
	}
	if c.MaxResponseBytes < 0 {
		errs = append(errs, errors.New("response limit: must not be negative"))
	}
	return errors.Join(errs...)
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
	c.http = &http.Client{
		Timeout:       cfg.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: c.Dial, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
			MaxIdleConns: 64, MaxIdleConnsPerHost: 4, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: 64 << 10,
		},
	}
	return c, nil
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

// Send sends one request and reads its response.
func (c *Client) Send(ctx context.Context, req *http.Request) (*Response, error) {
	if err := CheckURL(req.URL); err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req.WithContext(ctx))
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

// ErrForbidden means that an address is neither public nor allowed. Nothing was sent.
var ErrForbidden = errors.New("the address is not public, and not allowed by the node's configuration")

// Dial opens a TCP connection to a public or allowed address, through the proxy if there is
// one. It returns ErrForbidden if the host has no such address.
func (c *Client) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	host, service, err := net.SplitHostPort(address)
	port, portErr := strconv.ParseUint(service, 10, 16)
	if err := cmp.Or(err, portErr); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	d := netpolicy.Destination{Port: uint16(port), Names: []string{strings.ToLower(strings.TrimSuffix(host, "."))}}
	addrs, err := c.cfg.Proxy.Lookup(ctx, d.Names[0])
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 {
		addrs = []netip.Addr{{}} // the proxy resolves it
	}
	err = fmt.Errorf("connect to %s: %w", address, ErrForbidden)
	for _, d.Addr = range addrs {
		d.Cluster = c.cfg.ClusterPort != nil && c.cfg.ClusterPort(netip.AddrPortFrom(d.Addr, d.Port))
		if !d.Public() && !slices.ContainsFunc(c.cfg.Allowed, func(p netip.Prefix) bool { return p.Contains(d.Addr) }) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, max(dialTimeout/time.Duration(len(addrs)), 2*time.Second))
		conn, dialErr := c.cfg.Proxy.Dial(attempt, d)
		cancel()
		if err = dialErr; err == nil {
			return conn, nil
		}
	}
	return nil, err
}
