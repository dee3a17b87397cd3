package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Config holds a [Client]'s addresses, credentials and retry policy. A zero value means the default.
type Config struct {
	// Addresses are the API addresses of some nodes: "host:port" or a URL. One
	// is enough; with several the client survives the loss of a node. Without a
	// scheme, the client uses HTTP for loopback addresses and HTTPS for all others.
	Addresses []string
	// Fallbacks are more addresses, which the client tries in order while all of Addresses fail.
	Fallbacks []string
	// Token is sent as the bearer token.
	Token string
	// Roots holds the CAs to trust. Nil means the CA whose hash is in Token, and the system's.
	Roots *x509.CertPool
	// ClusterCAOnly rejects every certificate that is not from a cluster's own CA, even one that
	// is valid for its host. Set it for HTTPS addresses that may not belong to the token's cluster.
	ClusterCAOnly bool
	// TLS, if set, replaces the client's own verification.
	TLS *tls.Config
	// MaxAttempts limits the attempts per request, including the first. The default is
	// 10; 1 disables retries.
	MaxAttempts int
	// BackoffMin and BackoffMax bound the jittered exponential backoff that starts once
	// every address has been tried. The defaults are 50 ms and 2 s. Low values hammer a
	// recovering cluster; high values delay the first success.
	BackoffMin, BackoffMax time.Duration
	// DialTimeout limits each connection attempt, and so the delay that a powered-off
	// machine adds to a call. The default is 2 s.
	DialTimeout time.Duration
	// ResponseTimeout, if set, limits how long a request may stand still before its response begins. A synchronous call or a
	// large upload waits for as long as its node answers other requests, up to an hour.
	ResponseTimeout time.Duration
	// SubmitTimeout, if set, limits how long a request that stores calls may go without progress, over all of its
	// attempts. A deadline in the request's context overrides it. Either way, an attempt leaves a silent node after half of this time.
	SubmitTimeout time.Duration
	// MaxConns bounds the connections to one address, besides one for probes; 0 means no bound.
	MaxConns int
	// Warn, if set, receives the warning of a management request that succeeded, such as a node that
	// has yet to apply it. It must be safe for concurrent use.
	Warn func(text string)
	// Confirm, if set, is asked before a risky request, such as one that opens a guarded route, and returns nil to go on.
	// Without it, such a request fails with [ErrConflict]. It must be safe for concurrent use.
	Confirm func(risk string) error
	// Transport, if set, replaces the network and the settings for it.
	Transport http.RoundTripper
}

// DefaultConfig returns the defaults. The caller must set Addresses.
func DefaultConfig() Config {
	return Config{
		MaxAttempts: 10,
		BackoffMin:  50 * time.Millisecond,
		BackoffMax:  2 * time.Second,
		DialTimeout: 2 * time.Second,
	}
}

func (c *Config) setDefaults() {
	d := DefaultConfig()
	c.MaxAttempts = cmp.Or(c.MaxAttempts, d.MaxAttempts)
	c.BackoffMax = cmp.Or(c.BackoffMax, max(d.BackoffMax, c.BackoffMin))
	c.BackoffMin = cmp.Or(c.BackoffMin, min(d.BackoffMin, c.BackoffMax))
	c.DialTimeout = cmp.Or(c.DialTimeout, d.DialTimeout)
}

// Validate reports all invalid fields.
func (c Config) Validate() error {
	c.setDefaults()
	var errs []error
	if len(c.Addresses) == 0 {
		errs = append(errs, errors.New("Addresses: at least one is needed"))
	}
	for _, a := range slices.Concat(c.Addresses, c.Fallbacks) {
		if _, err := parseAddress(a); err != nil {
			errs = append(errs, fmt.Errorf("Addresses: %w", err))
		}
	}
	if strings.ContainsAny(c.Token, "\r\n") {
		errs = append(errs, errors.New("the Token contains a line break; if it comes from a file, trim it"))
	}
	if c.MaxAttempts < 1 {
		errs = append(errs, errors.New("MaxAttempts: must be positive"))
	}
	if c.BackoffMin <= 0 || c.BackoffMax < c.BackoffMin {
		errs = append(errs, errors.New("BackoffMin, BackoffMax: must be positive and in order"))
	}
	if c.DialTimeout <= 0 {
		errs = append(errs, errors.New("DialTimeout: must be positive"))
	}
	return errors.Join(errs...)
}

// parseAddress turns "host:port" or a URL into a base URL without a path.
func parseAddress(address string) (*url.URL, error) {
	text := address
	hasScheme := strings.Contains(address, "://")
	if !hasScheme {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("parse address: %w", err)
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	if !isHTTP || u.Host == "" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("address %q is neither host:port nor a http(s) URL without a path", address)
	}
	if host := u.Hostname(); !hasScheme && (host == "localhost" || net.ParseIP(host).IsLoopback()) {
		u.Scheme = "http"
	}
	u.Path = ""
	return u, nil
}

// transport returns a transport with a large idle pool. Its idle timeout is shorter
// than a node's, so the client always closes first.
func (c *Config) transport(host string, maxConns int) *http.Transport {
	return &http.Transport{
		DialContext:           (&net.Dialer{Timeout: c.DialTimeout, KeepAlive: 15 * time.Second}).DialContext,
		TLSClientConfig:       c.tlsFor(host),
		TLSHandshakeTimeout:   c.DialTimeout,
		ExpectContinueTimeout: c.DialTimeout,
		// 1,024 callers may each keep one connection to each node.
		MaxIdleConnsPerHost: 1024,
		MaxConnsPerHost:     maxConns,
		IdleConnTimeout:     45 * time.Second,
		DisableCompression:  true,
		// Safe retries depend on knowing whether the request's last byte was written.
		// HTTP/2 multiplexing hides that.
		ForceAttemptHTTP2: false,
		TLSNextProto:      map[string]func(string, *tls.Conn) http.RoundTripper{},
		Proxy:             http.ProxyFromEnvironment,
	}
}
