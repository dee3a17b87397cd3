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
	"syscall"
	"time"
)

// Config configures a Client.
type Config struct {
	// Allowed lists non-public networks that may be reached. Default none.
	Allowed []netip.Prefix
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
	g := &guard{allowed: cfg.Allowed, special: special()}
	dialer := &net.Dialer{Timeout: 10 * time.Second, Control: g.control}
	return &Client{cfg: cfg, http: &http.Client{
		Timeout:       cfg.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: dialer.DialContext, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
			MaxIdleConns: 64, MaxIdleConnsPerHost: 4, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: 64 << 10,
		},
	}}, nil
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

// special returns the non-public networks (RFC 6890 and its successors) that netip does
// not classify as such.
func special() []netip.Prefix {
	return []netip.Prefix{
		netip.MustParsePrefix("0.0.0.0/8"),
		netip.MustParsePrefix("100.64.0.0/10"), // carrier-grade NAT, and some clouds' metadata
		netip.MustParsePrefix("192.0.0.0/24"),
		netip.MustParsePrefix("192.0.2.0/24"),
		netip.MustParsePrefix("192.88.99.0/24"),
		netip.MustParsePrefix("198.18.0.0/15"),
		netip.MustParsePrefix("198.51.100.0/24"),
		netip.MustParsePrefix("203.0.113.0/24"),
		netip.MustParsePrefix("240.0.0.0/4"),
		// These lead to IPv4 addresses behind a translator or a tunnel.
		netip.MustParsePrefix("64:ff9b::/96"),
		netip.MustParsePrefix("64:ff9b:1::/48"),
		netip.MustParsePrefix("2001::/23"),
		netip.MustParsePrefix("2001:db8::/32"),
		netip.MustParsePrefix("2002::/16"),
		netip.MustParsePrefix("100::/64"),
		netip.MustParsePrefix("fec0::/10"),
	}
}

// guard decides which addresses may be connected to.
type guard struct {
	allowed []netip.Prefix
	special []netip.Prefix
}

// control implements net.Dialer.Control, which sees each connection's resolved address.
func (g *guard) control(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrForbidden, err)
	}
	return g.check(to.Addr())
}

func (g *guard) check(ip netip.Addr) error {
	ip = ip.Unmap().WithZone("")
	within := func(p netip.Prefix) bool { return p.Contains(ip) }
	if slices.ContainsFunc(g.allowed, within) {
		return nil
	}
	if !ip.IsGlobalUnicast() || ip.IsPrivate() || slices.ContainsFunc(g.special, within) {
		return fmt.Errorf("connect to %s: %w", ip, ErrForbidden)
	}
	return nil
}
