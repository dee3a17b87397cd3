package egress

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/internal/netpolicy"
)

const (
	maxProxyResponse = 16 << 10
	// proxyLookupTimeout is short because sites behind a proxy often drop queries for
	// public names.
	proxyLookupTimeout = 2 * time.Second
)

// errProxyDenied means that the proxy answered 403.
var errProxyDenied = errors.New("403 Forbidden")

// Proxy is an HTTP proxy that carries TCP connections to public addresses. The nil Proxy
// connects directly.
type Proxy struct {
	address string
	header  string // with the credentials, if any
}

// ParseProxy parses http://[USER:PASSWORD@]HOST[:PORT]. It returns nil for "".
func ParseProxy(text string) (*Proxy, error) {
	if text == "" {
		return nil, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" || u.Hostname() == "" {
		return nil, errors.New("must be http://[USER:PASSWORD@]HOST:PORT") // The text may hold a password.
	}
	p := &Proxy{address: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))}
	if u.User != nil {
		password, _ := u.User.Password()
		p.header = "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+password)) + "\r\n"
	}
	return p, nil
}

// Lookup resolves a lower-case name as programs on this machine do. It returns neither
// addresses nor an error if it leaves the name to the proxy.
func (p *Proxy) Lookup(ctx context.Context, name string) ([]netip.Addr, error) {
	optional := p != nil && netpolicy.PublicName(name)
	if optional {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, proxyLookupTimeout)
		defer cancel()
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil && !optional {
		return nil, err
	}
	for i, ip := range addrs {
		addrs[i] = ip.Unmap().WithZone("")
	}
	return addrs, nil
}

// Dial connects to a destination that the caller has checked. Private destinations bypass
// the proxy. The proxy gets the checked address, so that it cannot resolve the name
// differently. It gets the name if there is no address, or if it admits only names.
func (p *Proxy) Dial(ctx context.Context, d netpolicy.Destination) (*net.TCPConn, error) {
	to := netip.AddrPortFrom(d.Addr, d.Port)
	if p == nil || !d.Public() {
		if !to.IsValid() { // The dialer would connect to this machine.
			return nil, errors.New("the name has no address")
		}
		return dialTCP(ctx, to.String())
	}
	if to.IsValid() {
		conn, err := p.tunnel(ctx, to.String())
		if !errors.Is(err, errProxyDenied) || len(d.Names) == 0 || !netpolicy.PublicName(d.Names[0]) {
			return conn, err
		}
	}
	return p.tunnel(ctx, net.JoinHostPort(d.Names[0], strconv.Itoa(int(d.Port))))
}

func dialTCP(ctx context.Context, address string) (*net.TCPConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

func (p *Proxy) tunnel(ctx context.Context, target string) (*net.TCPConn, error) {
	conn, err := dialTCP(ctx, p.address)
	if err != nil {
		return nil, fmt.Errorf("reach the --egress-proxy: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = p.connect(conn, target); !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("ask the --egress-proxy for %s: %w", target, err)
	}
	return conn, nil
}

func (p *Proxy) connect(conn net.Conn, target string) error {
	if _, err := fmt.Fprintf(conn, "CONNECT %s HTTP/1.1\r\nHost: %[1]s\r\n%s\r\n", target, p.header); err != nil {
		return err
	}
	// Read single bytes, because the server's greeting may follow the header immediately.
	var head []byte
	for b := make([]byte, 1); len(head) < maxProxyResponse && !bytes.HasSuffix(head, []byte("\r\n\r\n")); head = append(head, b[0]) {
		if _, err := io.ReadFull(conn, b); err != nil {
			return err
		}
	}
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(head)), nil)
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusForbidden:
		return errProxyDenied
	case resp.StatusCode/100 != 2:
		return errors.New(resp.Status)
	}
	return nil
}
