package sigv4

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
)

// appendRequest appends the canonical request. payload is the body's hash in hex,
// exactly as the client sent it.
func (c *Claim) appendRequest(dst []byte, payload string) ([]byte, error) {
	dst = append(dst, c.r.Method...)
	dst = append(dst, '\n')
	if c.service == ServiceS3 {
		dst = append(dst, escapePath(c.r.URL.Path)...)
	} else {
		dst = appendPath(dst, cmp.Or(c.r.URL.RawPath, c.r.URL.EscapedPath())) // as sent; a router may have changed Path
	}
	dst = append(dst, '\n')
	dst, err := appendQuery(dst, c.r.URL.RawQuery, c.presigned)
	if err != nil {
		return nil, err
	}
	dst = append(dst, '\n')
	for _, name := range c.names {
		dst = append(dst, name+":"...)
		dst = appendHeader(dst, c.r, name)
		dst = append(dst, '\n')
	}
	return fmt.Appendf(dst, "\n%s\n%s", c.list, payload), nil
}

// appendPath removes empty and dot segments from an escaped path and appends it,
// escaped a second time. All services except S3 require the double escaping.
func appendPath(dst []byte, escaped string) []byte {
	clean := path.Clean("/" + escaped)
	if clean != "/" && strings.HasSuffix(escaped, "/") {
		clean += "/"
	}
	return append(dst, escapePath(clean)...)
}

// appendQuery appends the canonical query: decoded the way handlers decode it,
// re-encoded as AWS specifies, and sorted by name and value. For a presigned URL it
// omits the signature parameter.
func appendQuery(dst []byte, raw string, presigned bool) ([]byte, error) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, errQuery
	}
	if presigned {
		query.Del("X-Amz-Signature")
	}
	escaped := url.Values{}
	for name, values := range query {
		for _, value := range values {
			escaped.Add(escape(name), escape(value))
		}
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(escaped)) {
		slices.Sort(escaped[name])
		for _, value := range escaped[name] {
			pairs = append(pairs, name+"="+value)
		}
	}
	return append(dst, strings.Join(pairs, "&")...), nil
}

// appendHeader appends the trimmed values of the header with the given lower-case name.
// A missing header counts as empty.
func appendHeader(dst []byte, r *http.Request, name string) []byte {
	switch name {
	case "host", ":authority": // net/http removes it from Header
		return appendTrimmed(dst, r.Host)
	case "transfer-encoding": // likewise
		return appendTrimmed(dst, strings.Join(r.TransferEncoding, ","))
	case "content-length":
		if len(r.Header["Content-Length"]) == 0 && r.ContentLength >= 0 {
			return strconv.AppendInt(dst, r.ContentLength, 10)
		}
	}
	for i, value := range r.Header[http.CanonicalHeaderKey(name)] {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendTrimmed(dst, value)
	}
	return dst
}

// appendTrimmed appends value, trimmed and with runs of spaces collapsed.
func appendTrimmed(dst []byte, value string) []byte {
	value = strings.Trim(value, " \t")
	for i := range len(value) {
		if value[i] == ' ' && value[i-1] == ' ' { // value[0] is never a space
			continue
		}
		dst = append(dst, value[i])
	}
	return dst
}

// escape percent-encodes everything except the unreserved characters of RFC 3986.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

// escapePath is like escape, but keeps slashes.
func escapePath(s string) string { return strings.ReplaceAll(escape(s), "%2F", "/") }

// scope returns the credential without its key.
func (c *Claim) scope() string { return c.Day + "/" + c.region + "/" + c.service + "/" + terminator }

// proofOf returns the string to sign for a canonical request, with the claimed signature.
func (c *Claim) proofOf(request []byte) Proof {
	text := fmt.Appendf(nil, "%s\n%s\n%s\n%x", algorithm, c.timestamp, c.scope(), sha256.Sum256(request))
	return Proof{c.region, c.service, text, c.signature[:]}
}
