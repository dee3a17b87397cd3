package authorizer

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/events/route"
)

// MaxPath is the longest path that an authorizer is asked about. It bounds the work of a policy, and
// is API Gateway's limit for a method's ARN.
const MaxPath = 1600

// DefaultIdentity is where an authorizer of TypeToken or TypeJWT finds its token.
const DefaultIdentity = "header:Authorization"

// CheckIdentity validates an identity source, which is header:NAME or query:NAME.
func CheckIdentity(source string) error {
	place, name, _ := strings.Cut(source, ":")
	if place == "header" && httpguts.ValidHeaderFieldName(name) || place == "query" && name != "" {
		return nil
	}
	return fmt.Errorf("%.100q is neither header:NAME nor query:NAME", source)
}

// Identify returns the value of each identity source. It fails if one is missing, or is repeated: the
// authorizer and the route's function could then believe different values.
func Identify(sources []string, header http.Header, query string) ([]string, error) {
	parameters, malformed := url.ParseQuery(query)
	var identity []string
	for _, source := range sources {
		place, name, _ := strings.Cut(source, ":")
		values := header.Values(name)
		spellings := countAlike(header, name)
		if place == "query" {
			if malformed != nil { // another parser may find the parameter in what this one has dropped
				return nil, errors.New("the query is malformed; escape each % and ; in it")
			}
			place = "query parameter"
			values = parameters[name]
			spellings = countAlike(parameters, name)
		}
		if len(values) != 1 || values[0] == "" || spellings > 1 {
			return nil, fmt.Errorf("the request must have the %s %s, once", place, name)
		}
		if !utf8.ValidString(values[0]) { // an event cannot hold it
			return nil, fmt.Errorf("the %s %s must be UTF-8", place, name)
		}
		identity = append(identity, values[0])
	}
	return identity, nil
}

// countAlike counts the fields that some framework would find under a name. CGI and PHP merge punctuation,
// ASP.NET ignores case, and Rails and Express read key[] as key.
func countAlike(fields map[string][]string, name string) (n int) {
	fold := func(name string) string {
		return strings.Map(func(c rune) rune {
			if strings.ContainsRune("-. ", c) {
				return '_'
			}
			return c
		}, route.FoldCase(strings.TrimLeft(name, " ")))
	}
	name = fold(name)
	for other := range fields {
		if other = fold(other); other == name || strings.HasPrefix(other, name+"[") {
			n++
		}
	}
	return n
}
