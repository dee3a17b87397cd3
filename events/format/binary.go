package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/events/route"
)

// binaryBody reports whether the request's body is in Base64 in its event, of payload format 1.0 if v1 is set.
func (r Request) binaryBody(v1 bool) bool {
	contentType := strings.Join(r.Header["Content-Type"], ",")
	switch {
	case len(r.Body) == 0:
		return false
	case r.Gateway == route.RESTAPI:
		return r.isBinaryType(contentType)
	case r.Gateway == "" && v1:
		return !utf8.Valid(r.Body)
	}
	return !textual(contentType, r.Body)
}

// CheckBody refuses a body that an event would damage. Only a REST API takes arbitrary bytes for text.
func (r Request) CheckBody() error {
	if r.Gateway != route.RESTAPI || r.binaryBody(true) || utf8.Valid(r.Body) {
		return nil
	}
	return fmt.Errorf("the body is not UTF-8, and its type %.100q is not among the route's binaryTypes; add it there, or to the template's BinaryMediaTypes",
		mediaType(r.Header.Get("Content-Type")))
}

// acceptsBinary reports whether a response in Base64 is decoded. A REST API ignores the response's own type.
func (r Request) acceptsBinary() bool {
	return r.Gateway != route.RESTAPI || r.isBinaryType(r.Header.Get("Accept"))
}

// isBinaryType reports whether the first media type in a header's value is one of r.BinaryTypes.
func (r Request) isBinaryType(list string) bool {
	first, _, _ := strings.Cut(list, ",")
	name := cmp.Or(mediaType(first), "application/json")
	family, _, hasSubtype := strings.Cut(name, "/")
	return slices.ContainsFunc(r.BinaryTypes, func(pattern string) bool {
		pattern = mediaType(pattern)
		return pattern == "*/*" || hasSubtype && family != "*" && (pattern == name || pattern == family+"/*")
	})
}

// textual reports whether an HTTP API passes a body on as text.
func textual(contentType string, body []byte) bool {
	if !utf8.Valid(body) {
		return false
	}
	t := mediaType(contentType)
	switch t {
	case "", "application/json", "application/javascript", "application/xml":
		return true
	}
	return strings.HasPrefix(t, "text/") || strings.HasSuffix(t, "+json") || strings.HasSuffix(t, "+xml")
}

func mediaType(contentType string) string {
	t, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	return strings.TrimSpace(t)
}

// BodyMemory estimates what a request's body takes in an event of [HTTP], or of [REST] if v1 is set. As text,
// a control character or an invalid byte becomes six bytes, and the encoder has several copies of those.
func BodyMemory(r Request, v1 bool) int64 {
	memory := int64(len(r.Body)) / 3 * 4
	if len(r.Body) <= 4<<10 || r.binaryBody(v1) {
		return memory
	}
	for _, c := range string(r.Body) {
		control := c < ' ' && !strings.ContainsRune("\n\r\t", c)
		if control || c == utf8.RuneError {
			memory += 16
		}
	}
	return memory
}
