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
	"time"
)

// Config bounds what a Client does.
type Config struct {
	// Allowed are networks that may be reached although they are not public. Default none.
	Allowed []netip.Prefix
	// Timeout bounds one request with its answer. Default 30 s.
	Timeout time.Duration
	// AnswerMax is how much of an answer's body is read, in bytes. Default 64 KiB.
	AnswerMax int64
}

// DefaultConfig returns a Config with every default.
func DefaultConfig() Config {
	return Config{Timeout: 30 * time.Second, AnswerMax: 64 << 10}
}

// Validate reports everything that is wrong, by field name.
func (c *Config) Validate() error {
	var errs []error
	if c.Timeout <= 0 {
		errs = append(errs, errors.New("timeout: must be positive"))
	}
	if c.AnswerMax < 0 {
		errs = append(errs, errors.New("answer limit: must not be negative"))
	}
	return errors.Join(errs...)
}

// Client sends requests. Safe for concurrent use.
type Client struct {
	cfg  Config
	http *http.Client
}

// New returns a Client. Close it when it is not needed any more.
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

// Close gives idle connections back.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Answer is what the other side said. A status other than 2xx is no error.
type Answer struct {
	Status int
	Header http.Header
	// Body is cut at Config.AnswerMax.
	Body []byte
}

// Send makes one request and reads its answer.
func (c *Client) Send(ctx context.Context, req *http.Request) (*Answer, error) {
	if err := CheckURL(req.URL); err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req.WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("send request: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, c.cfg.AnswerMax))
	if err != nil {
		return nil, fmt.Errorf("read answer of %s: %w", req.URL.Host, err)
	}
	return &Answer{Status: resp.StatusCode, Header: resp.Header, Body: body}, nil
}

// CheckURL refuses what can be told to be wrong before a connection is made: anything
// but an absolute http or https URL without a password.
func CheckURL(u *url.URL) error {
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return fmt.Errorf("%w: the scheme %q is neither http nor https", ErrForbidden, u.Scheme)
	case u.Hostname() == "":
		return fmt.Errorf("%w: the URL has no host", ErrForbidden)
	case u.User != nil:
		return fmt.Errorf("%w: the URL has a user", ErrForbidden)
	}
	return nil
}
