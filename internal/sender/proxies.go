package sender

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/net/http/httpguts"
)

// maxProxies is how many trusted proxies Resolve looks past.
const maxProxies = 16

// Networks is a set of addresses.
type Networks []netip.Prefix

// ParseNetworks parses addresses and CIDR ranges.
func ParseNetworks(texts []string) (all Networks, _ error) {
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if addr, notAddr := netip.ParseAddr(text); notAddr == nil {
			network, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%q is neither an address nor a range such as 10.0.0.0/8", text)
		}
		all = append(all, network)
	}
	return all, nil
}

// Contains reports whether addr is in one of the networks.
func (n Networks) Contains(addr netip.Addr) bool {
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// ParseHeaders returns the canonical form of header names.
func ParseHeaders(names []string) (canonical []string, _ error) {
	for _, name := range names {
		if !httpguts.ValidHeaderFieldName(name) || strings.ContainsAny(name, "_.") {
			return nil, fmt.Errorf("%q is not a header name such as X-Forwarded-Host", name)
		}
		canonical = append(canonical, http.CanonicalHeaderKey(name))
	}
	return canonical, nil
}

// Proxies describes the trusted proxies in front of a node. The zero value trusts none.
type Proxies struct {
	Networks Networks
	// Headers has the canonical names of the headers that the proxies set, besides X-Forwarded-For
	// and X-Forwarded-Proto. Any other header may be a visitor's, which a proxy has passed on.
	Headers []string
}

// Resolve returns a request that has just arrived, with its sender and host. Unless the peer is
// a trusted proxy, it removes p.Headers from r.
func (p Proxies) Resolve(r *http.Request) *http.Request {
	if len(p.Networks) == 0 {
		return r
	}
	s := Of(r)
	trusted := p.Networks.Contains(s.Addr)
	p.removeForged(r.Header, trusted)
	if !trusted {
		return r
	}
	s.Headers = p.Headers
	// Each proxy appends its peer, so anything before the client is the client's own claim.
	hops := strings.Join(r.Header["X-Forwarded-For"], ",")
	for len(s.Via) < maxProxies && p.Networks.Contains(s.Addr) {
		before, hop := cutLast(hops)
		addr := parseAddr(hop)
		if !addr.IsValid() {
			break
		}
		s.Via = slices.Insert(s.Via, 0, s.Addr)
		s.Addr = addr
		hops = before
	}
	if scheme := strings.ToLower(lastValue(r.Header, "X-Forwarded-Proto")); scheme != "" {
		s.TLS = scheme == "https" || scheme == "wss" // Traefik's name for a WebSocket over TLS
		s.SchemeVouched = true
	}
	r = r.WithContext(With(r.Context(), s))
	if slices.Contains(p.Headers, "X-Forwarded-Host") {
		r.Host = cmp.Or(lastValue(r.Header, "X-Forwarded-Host"), r.Host)
	}
	return r
}

// removeForged removes the fields that would pass for p.Headers, but that no trusted proxy has set.
func (p Proxies) removeForged(h http.Header, trusted bool) {
	if len(p.Headers) == 0 {
		return
	}
	for name := range h {
		like := AsCGI(name)
		if slices.Contains(p.Headers, like) && (!trusted || like != name) {
			delete(h, name)
		}
	}
}

// AsCGI returns the header that a canonical name passes for once it is a variable, as in CGI, WSGI
// and the exec runtime. There, any character but a letter or a digit may be the same as a hyphen.
func AsCGI(name string) string {
	like := strings.Map(func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			return c
		}
		return '-'
	}, name)
	if like == name {
		return name
	}
	return http.CanonicalHeaderKey(like)
}

// lastValue returns what the nearest proxy has put into a header, whether it replaces or appends.
func lastValue(h http.Header, name string) string {
	_, last := cutLast(strings.Join(h[name], ","))
	return last
}

func cutLast(list string) (before, last string) {
	comma := strings.LastIndexByte(list, ',')
	return list[:max(comma, 0)], strings.TrimSpace(list[comma+1:])
}
