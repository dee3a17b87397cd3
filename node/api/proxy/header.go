package proxy

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Trusted lists the proxies in front of a node whose X-Forwarded headers it believes.
type Trusted []netip.Prefix

// ParseTrusted parses addresses and CIDR ranges.
func ParseTrusted(texts []string) (t Trusted, _ error) {
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if addr, notAddr := netip.ParseAddr(text); notAddr == nil {
			network, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%q is neither an address nor a range such as 10.0.0.0/8", text)
		}
		t = append(t, network)
	}
	return t, nil
}

// Contains reports whether addr is in one of the networks.
func (t Trusted) Contains(addr netip.Addr) bool {
	return slices.ContainsFunc(t, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// Client returns the nearest address of a request that is not a trusted proxy. It is empty if
// the connection has no IP address.
func (t Trusted) Client(r *http.Request) string {
	client := parseAddr(r.RemoteAddr)
	if !client.IsValid() {
		return ""
	}
	hops := strings.FieldsFunc(strings.Join(r.Header["X-Forwarded-For"], ","), func(c rune) bool { return c == ',' || c == ' ' })
	for len(hops) > 0 && t.Contains(client) && parseAddr(hops[len(hops)-1]).IsValid() {
		client, hops = parseAddr(hops[len(hops)-1]), hops[:len(hops)-1]
	}
	return client.String()
}

// Request is a client's request as a function sees it.
type Request struct {
	// In is the original, which is never modified.
	In *http.Request
	// Path is the function's part of the path, encoded as the client sent it.
	Path string
	// Client is the nearest address that is not a trusted proxy.
	Client string
	// Authenticated means that the Authorization header was meant for Covey.
	Authenticated bool

	trusted bool // the peer is a trusted proxy
	// added holds the X-Forwarded fields. Those with a value replace the client's.
	added [4]struct{ name, value string }
}

// NewRequest prepares r for a function. path is the end of its raw path; the part before
// that becomes X-Forwarded-Prefix.
func NewRequest(r *http.Request, path string, proxies Trusted) Request {
	peer := parseAddr(r.RemoteAddr)
	q := Request{In: r, Path: cmp.Or(path, "/"), Client: peer.String(), trusted: proxies.Contains(peer)}
	hops, scheme, host, prefix := q.Client, "http", r.Host, strings.TrimSuffix(rest.PathAfter(r.URL, 0), path)
	if r.TLS != nil {
		scheme = "https"
	}
	if q.trusted {
		h := endToEnd(r.Header, true)
		hops = strings.Join(append(slices.Clip(h["X-Forwarded-For"]), hops), ", ")
		scheme, host = cmp.Or(h.Get("X-Forwarded-Proto"), scheme), cmp.Or(h.Get("X-Forwarded-Host"), host)
		if prefix != "" {
			prefix = strings.TrimSuffix(h.Get("X-Forwarded-Prefix"), "/") + prefix
		}
	}
	if q.trusted || !peer.IsValid() {
		q.Client = proxies.Client(r)
	}
	q.added = [...]struct{ name, value string }{
		{"X-Forwarded-For", hops}, {"X-Forwarded-Proto", scheme}, {"X-Forwarded-Host", host}, {"X-Forwarded-Prefix", prefix},
	}
	return q
}

// Prefix returns the part of the client's path that precedes the function's.
func (q *Request) Prefix() string { return q.added[len(q.added)-1].value }

// Header returns the end-to-end headers, without Covey's own, plus the X-Forwarded ones.
func (q *Request) Header() http.Header {
	h := make(http.Header, len(q.In.Header)+len(q.added))
	for name, values := range q.In.Header {
		if q.passes(name, values) {
			h[name] = values
		}
	}
	for _, f := range q.added {
		if f.value != "" {
			h[f.name] = []string{f.value}
		}
	}
	return h
}

// Attributes describes the request to a function that is not a web server. Every call of a
// route needs them, so it builds no map, and all names share one allocation.
func (q *Request) Attributes() plugins.Attributes {
	fields := len(q.In.Header) + len(q.added)
	all := append(make(plugins.Attributes, 0, fields+6), plugins.Attributes{
		{Name: plugins.AttributeMethod, Value: q.In.Method},
		{Name: plugins.AttributePath, Value: q.Path},
		{Name: plugins.AttributeQuery, Value: q.In.URL.RawQuery},
		{Name: plugins.AttributeHost, Value: q.In.Host},
		{Name: plugins.AttributeRemote, Value: q.Client},
	}...)
	var names strings.Builder
	names.Grow(32 * fields)
	add := func(name, value string) {
		start := names.Len()
		names.WriteString(plugins.AttributeHeaderPrefix)
		for _, ch := range []byte(name) {
			if 'A' <= ch && ch <= 'Z' {
				ch += 'a' - 'A'
			}
			names.WriteByte(ch)
		}
		all = append(all, frame.Attribute{Name: names.String()[start:], Value: value})
	}
	for name, values := range q.In.Header {
		separator := ", "
		if name == "Cookie" {
			separator = "; "
		}
		if q.passes(name, values) {
			add(name, strings.Join(values, separator))
		}
	}
	for _, f := range q.added {
		if f.value != "" {
			add(f.name, f.value)
		}
	}
	return all
}

// passes reports whether the function sees a field of the client's.
func (q *Request) passes(name string, values []string) bool {
	for _, f := range q.added {
		if f.name == name && f.value != "" {
			return false
		}
	}
	return (name != "Authorization" || !q.Authenticated) && isEndToEnd(name, values, q.In.Header["Connection"], q.trusted)
}

// parseAddr parses an address with or without a port. It returns the zero Addr on failure.
func parseAddr(text string) netip.Addr {
	withPort, err := netip.ParseAddrPort(text)
	addr := withPort.Addr()
	if err != nil {
		addr, _ = netip.ParseAddr(text)
	}
	return addr.Unmap().WithZone("")
}

// endToEnd returns the fields that a function may see. It shares its values with from.
func endToEnd(from http.Header, trusted bool) http.Header {
	h := maps.Clone(from)
	maps.DeleteFunc(h, func(name string, values []string) bool { return !isEndToEnd(name, values, from["Connection"], trusted) })
	return h
}

// isEndToEnd reports whether a function may see a field. connection is the Connection header,
// and trusted says whether a trusted proxy sent them.
func isEndToEnd(name string, values, connection []string, trusted bool) bool {
	like := name
	if strings.Contains(name, "_") { // CGI and WSGI do not distinguish underscores from hyphens.
		like = http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
	}
	setsClient := like == "Forwarded" || like == "X-Real-Ip"
	setsPath := like == "X-Original-Url" || like == "X-Rewrite-Url" // in some frameworks
	forwarding := strings.HasPrefix(like, "X-Forwarded-") || setsClient || setsPath
	switch {
	case plugins.HopByHop(name), name == "Expect", name == "Host", like == "Content-Length", like == "Transfer-Encoding":
	case strings.HasPrefix(like, "X-Covey-"), forwarding && (!trusted || like != name):
	case like != name && strings.HasPrefix(like, "X-") && strings.Contains(like, "-Method"): // routes check only the usual spelling of an override
	case name == "Script_name", name == "Path_info": // gunicorn lets a local proxy rewrite the path with these
	case name == "Authorization" && slices.ContainsFunc(values, auth.CarriesToken):
	default:
		return !httpguts.HeaderValuesContainsToken(connection, name)
	}
	return false
}

// Reserved reports whether a function cannot set a response header, given by its canonical
// name. Covey frames the response and describes the call itself.
func Reserved(name string) bool {
	return plugins.HopByHop(name) || name == "Content-Length" || strings.HasPrefix(name, "X-Covey-")
}

// responseHeader converts a web server's header or trailer.
func responseHeader(fields plugins.Attributes) http.Header {
	h := make(http.Header, len(fields))
	for _, f := range fields {
		h[f.Name] = append(h[f.Name], f.Value)
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "X-Covey-") })
	return h
}
