package proxy

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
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
	// Header has the end-to-end headers, without Covey's own, plus the X-Forwarded ones.
	Header http.Header
	// Client is the nearest address that is not a trusted proxy.
	Client string
}

// NewRequest prepares r for a function. path is the end of its raw path; the part before
// that becomes X-Forwarded-Prefix.
func NewRequest(r *http.Request, path string, proxies Trusted) Request {
	peer := parseAddr(r.RemoteAddr)
	h := endToEnd(r.Header, proxies.Contains(peer))
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	h.Set("X-Forwarded-For", strings.Join(append(slices.Clip(h["X-Forwarded-For"]), peer.String()), ", "))
	h.Set("X-Forwarded-Proto", cmp.Or(h.Get("X-Forwarded-Proto"), scheme))
	h.Set("X-Forwarded-Host", cmp.Or(h.Get("X-Forwarded-Host"), r.Host))
	if prefix := strings.TrimSuffix(rest.PathAfter(r.URL, 0), path); prefix != "" {
		h.Set("X-Forwarded-Prefix", strings.TrimSuffix(h.Get("X-Forwarded-Prefix"), "/")+prefix)
	}
	return Request{In: r, Path: cmp.Or(path, "/"), Header: h, Client: proxies.Client(r)}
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
	h := make(http.Header, len(from)+4)
	for name, values := range from {
		// CGI and WSGI do not distinguish underscores from hyphens.
		like := http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
		forwarding := strings.HasPrefix(like, "X-Forwarded-") || like == "Forwarded" || like == "X-Real-Ip"
		switch {
		case plugins.HopByHop(name), name == "Expect", name == "Host", like == "Content-Length", like == "Transfer-Encoding":
		case strings.HasPrefix(like, "X-Covey-"), forwarding && (!trusted || like != name):
		case name == "Script_name", name == "Path_info": // gunicorn lets a local proxy rewrite the path with these
		case name == "Authorization" && slices.ContainsFunc(values, auth.CarriesToken):
		default:
			h[name] = values
		}
	}
	for _, names := range from["Connection"] {
		for name := range strings.SplitSeq(names, ",") {
			h.Del(strings.TrimSpace(name))
		}
	}
	return h
}

// Attributes describes the request to a function that is not a web server.
func (q Request) Attributes() map[string]string {
	attributes := map[string]string{
		plugins.AttributeMethod: q.In.Method, plugins.AttributePath: q.Path, plugins.AttributeQuery: q.In.URL.RawQuery,
		plugins.AttributeHost: q.In.Host, plugins.AttributeRemote: q.Client,
	}
	for name, values := range q.Header {
		separator := ", "
		if name == "Cookie" {
			separator = "; "
		}
		attributes[plugins.AttributeHeaderPrefix+strings.ToLower(name)] = strings.Join(values, separator)
	}
	return attributes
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
