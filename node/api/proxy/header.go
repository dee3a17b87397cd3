package proxy

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/httptext"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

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

	sender sender.Sender
	prefix string
	// added holds the fields that Covey sets. Those with a value replace the client's.
	added [6]field
}

type field struct{ name, value string }

// NewRequest prepares r for a function. path is the end of its raw path; the part before
// that becomes X-Forwarded-Prefix.
func NewRequest(r *http.Request, path string) Request {
	from := sender.Of(r)
	q := Request{In: r, Path: cmp.Or(path, "/"), Client: from.Address(), sender: from}
	hops := q.Client
	for _, hop := range from.Via {
		hops += ", " + hop.String()
	}
	q.prefix = strings.TrimRight(strings.TrimSuffix(rest.PathAfter(r.URL, 0), path), "/") // a gateway may have ignored slashes before path
	if q.prefix != "" && slices.Contains(from.Headers, "X-Forwarded-Prefix") {
		q.prefix = strings.TrimSuffix(r.Header.Get("X-Forwarded-Prefix"), "/") + q.prefix
	}
	q.added = [...]field{
		{"Content-Type", ""},
		{"X-Covey-Authorizer", ""},
		{"X-Forwarded-For", hops},
		{"X-Forwarded-Proto", from.Scheme()},
		{"X-Forwarded-Host", r.Host},
		{"X-Forwarded-Prefix", q.prefix},
	}
	return q
}

// SetContentType replaces the client's Content-Type.
func (q *Request) SetContentType(value string) { q.added[0].value = value }

// SetAuthorizer passes on what the route's authorizer has said. No client can send this header, as it is one of Covey's.
func (q *Request) SetAuthorizer(value string) { q.added[1].value = value }

// Prefix returns the part of the client's path that precedes the function's.
func (q *Request) Prefix() string { return q.prefix }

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
	all := append(make(plugins.Attributes, 0, fields+7), plugins.Attributes{
		{Name: asserted.Method, Value: q.In.Method},
		{Name: asserted.Path, Value: q.Path},
		{Name: asserted.Query, Value: httptext.UTF8(q.In.URL.RawQuery)},
		{Name: asserted.Host, Value: q.In.Host},
		{Name: asserted.Remote, Value: q.Client},
	}...)
	var names strings.Builder
	names.Grow(32 * fields)
	add := func(name, value string) {
		start := names.Len()
		names.WriteString(asserted.HeaderPrefix)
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
			add(name, httptext.UTF8(strings.Join(values, separator)))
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
	return (name != "Authorization" || !q.Authenticated) && isEndToEnd(name, values, q.In.Header["Connection"], q.sender.Headers)
}

// endToEnd returns the fields of a trailer that a function may see. It shares its values with from.
func endToEnd(from http.Header) http.Header {
	h := maps.Clone(from)
	maps.DeleteFunc(h, func(name string, values []string) bool { return !isEndToEnd(name, values, from["Connection"], nil) })
	return h
}

// isEndToEnd reports whether a function may see a field. connection is the Connection header,
// and vouched names the fields that a trusted proxy has set.
func isEndToEnd(name string, values, connection, vouched []string) bool {
	like := sender.AsCGI(name)
	switch {
	case plugins.HopByHop(name), name == "Expect", name == "Host", like == "Content-Length", like == "Transfer-Encoding":
	case strings.HasPrefix(like, "X-Covey-"), isForwarding(like) && !slices.Contains(vouched, name):
	case like != name && strings.HasPrefix(like, "X-") && strings.Contains(like, "-Method"): // routes check only the usual spelling of an override
	case like != name && (like == "Content-Type" || like == "Content-Encoding"): // and so do schemas
	case name == "Script_name", name == "Path_info": // gunicorn lets a local proxy rewrite the path with these
	case name == "Authorization" && slices.ContainsFunc(values, auth.CarriesToken):
	default:
		return !httpguts.HeaderValuesContainsToken(connection, name)
	}
	return false
}

// isForwarding reports whether common frameworks take the client, the scheme or the path from a header.
func isForwarding(name string) bool {
	switch name {
	case "Forwarded", "X-Real-Ip", "Client-Ip", "X-Client-Ip", "True-Client-Ip", "X-Scheme", "X-Script-Name", "X-Original-Url", "X-Rewrite-Url":
		return true
	}
	// The front ends of other platforms set all but the first of these, so code that has moved from there trusts them.
	for _, prefix := range [...]string{
		"X-Forwarded-", "Cloudfront-", "X-Amzn-Oidc-", "X-Appengine-", "X-Goog-Authenticated-User-", "X-Ms-Client-Principal", "X-Vercel-Ip-", "X-Vercel-Forwarded-",
		"X-Amzn-Request-Context", "X-Amzn-Lambda-Context", "X-Amzn-Mtls-", "X-Apigateway-Api-Userinfo", "X-Endpoint-Api-Userinfo",
	} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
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
