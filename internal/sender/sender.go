// Package sender works out who sent an HTTP request, and with which scheme and host. The server
// does that once, with [Proxies.Resolve]. All other code calls [Of] and reads Request.Host, and never
// looks at the connection or at a forwarding header. See node/api/DESIGN.md.
package sender

import (
	"context"
	"net/http"
	"net/netip"
)

// Sender describes the client of a request.
type Sender struct {
	// Addr is the nearest address that is not a trusted proxy. It is the zero Addr if the
	// connection has no IP address.
	Addr netip.Addr
	// TLS means that the client used HTTPS.
	TLS bool
	// SchemeVouched means that TLS comes from a trusted proxy, and not from the connection.
	SchemeVouched bool
	// Via lists the trusted proxies that the request has passed, beginning at the client.
	Via []netip.Addr
	// Headers has the canonical names of the further headers that a trusted proxy vouches for.
	Headers []string
}

type contextKey struct{}

// Of returns the sender of a request. Unless [With] has recorded one, that is the connection's peer.
func Of(r *http.Request) Sender {
	if s, ok := r.Context().Value(contextKey{}).(Sender); ok {
		return s
	}
	return Sender{Addr: parseAddr(r.RemoteAddr), TLS: r.TLS != nil}
}

// With returns a context for requests that are made on behalf of s.
func With(ctx context.Context, s Sender) context.Context {
	return context.WithValue(ctx, contextKey{}, s)
}

// Address returns Addr as text, or "" if there is none.
func (s Sender) Address() string {
	if !s.Addr.IsValid() {
		return ""
	}
	return s.Addr.String()
}

// Scheme returns http or https.
func (s Sender) Scheme() string {
	if s.TLS {
		return "https"
	}
	return "http"
}

// Proxied reports whether a trusted proxy has passed the request on.
func (s Sender) Proxied() bool { return len(s.Via) > 0 || s.SchemeVouched }

// parseAddr parses an address with or without a port. It returns the zero Addr on failure.
func parseAddr(text string) netip.Addr {
	withPort, err := netip.ParseAddrPort(text)
	addr := withPort.Addr()
	if err != nil {
		addr, _ = netip.ParseAddr(text)
	}
	return addr.Unmap().WithZone("")
}
