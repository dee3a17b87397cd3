package format

import (
	"cmp"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/httptext"
)

// Request is an HTTP request for a function.
type Request struct {
	ID       string
	Route    string // such as GET /orders/{id}; empty means $default
	API      string // the app or function that owns the URL
	Stage    string // empty means $default
	Method   string
	Path     string // still encoded
	Query    string // as sent, without the question mark
	Protocol string // such as HTTP/1.1
	Host     string
	SourceIP string
	Header   http.Header
	// Spellings, if set, maps names in Header to those that the client wrote, as far as they are known.
	Spellings  func() map[string]string
	Parameters map[string]string // path parameters
	Time       time.Time
	Body       []byte
	// Gateway is the front end to imitate, if any. BinaryTypes holds the media types that a REST API takes for binary.
	Gateway     route.Gateway
	BinaryTypes []string
	// Authorization is nil unless the route has an authorizer.
	Authorization *Authorization
	// Connection is nil unless the request opens a WebSocket that the node will hold.
	Connection *Connection
}

type httpEvent struct {
	Version         string            `json:"version"`
	RouteKey        string            `json:"routeKey"`
	RawPath         string            `json:"rawPath"`
	RawQueryString  string            `json:"rawQueryString"`
	Cookies         []string          `json:"cookies,omitempty"`
	Headers         map[string]string `json:"headers"`
	Query           map[string]string `json:"queryStringParameters,omitempty"`
	RequestContext  httpContext       `json:"requestContext"`
	PathParameters  map[string]string `json:"pathParameters,omitempty"`
	Body            string            `json:"body,omitempty"`
	IsBase64Encoded bool              `json:"isBase64Encoded"`
}

type httpContext struct {
	AccountID    string          `json:"accountId"`
	APIID        string          `json:"apiId"`
	Authorizer   any             `json:"authorizer,omitempty"`
	DomainName   string          `json:"domainName"`
	DomainPrefix string          `json:"domainPrefix"`
	HTTP         httpDescription `json:"http"`
	RequestID    string          `json:"requestId"`
	RouteKey     string          `json:"routeKey"`
	Stage        string          `json:"stage"`
	Time         string          `json:"time"`
	TimeEpoch    int64           `json:"timeEpoch"`
}

type httpDescription struct {
	Method    string `json:"method"`
	Path      string `json:"path"`
	Protocol  string `json:"protocol"`
	SourceIP  string `json:"sourceIp"`
	UserAgent string `json:"userAgent"`
}

const (
	defaultRoute = "$default"
	requestTime  = "02/Jan/2006:15:04:05 -0700"
)

func (r Request) stage() string { return cmp.Or(r.Stage, defaultRoute) }

// path returns the path as the gateway passes it on.
func (r Request) path() string {
	if r.Gateway == route.HTTPAPI {
		return route.Decode(r.Path)
	}
	return r.Path
}

// stagedPath returns the path at API Gateway's own address, where it begins with a named stage.
func (r Request) stagedPath() string {
	if r.stage() == defaultRoute {
		return r.path()
	}
	return "/" + r.Stage + r.path()
}

// body returns the body as it appears in an event, of payload format 1.0 if v1 is set.
func (r Request) body(v1 bool) (body string, encoded bool) {
	if r.binaryBody(v1) {
		return base64.StdEncoding.EncodeToString(r.Body), true
	}
	return string(r.Body), false
}

// HTTP encodes a request in API Gateway's payload format 2.0, which function URLs also
// use. Header names are lowercased, repeated values are joined with commas, cookies are
// listed separately, and binary bodies are base64-encoded.
func HTTP(r Request) ([]byte, error) { return encode(newHTTPEvent(r)) }

func newHTTPEvent(r Request) httpEvent {
	headers, cookies := httpHeaders(r)
	domain, _, _ := strings.Cut(r.Host, ":")
	prefix, _, _ := strings.Cut(domain, ".")
	key := cmp.Or(r.Route, defaultRoute)
	e := httpEvent{
		Version: "2.0", RouteKey: key, RawPath: r.stagedPath(), RawQueryString: httptext.UTF8(r.Query), Cookies: cookies, Headers: headers,
		Query: queryParameters(r.Query), PathParameters: r.Parameters,
		RequestContext: httpContext{
			AccountID: arn.Account, APIID: r.API, DomainName: domain, DomainPrefix: prefix, RequestID: r.ID, Authorizer: r.Authorization.inHTTP(),
			RouteKey: key, Stage: r.stage(), Time: r.Time.UTC().Format(requestTime), TimeEpoch: r.Time.UnixMilli(),
			HTTP: httpDescription{
				Method: r.Method, Path: r.stagedPath(), Protocol: r.Protocol, SourceIP: r.SourceIP, UserAgent: headers["user-agent"],
			},
		},
	}
	if r.Gateway == route.FunctionURL {
		e.RequestContext.HTTP.Path = route.Decode(route.WithoutFinalSlashes(e.RawPath))
		if len(cookies) > 0 {
			headers["cookie"] = strings.Join(cookies, "; ")
		}
	}
	e.Body, e.IsBase64Encoded = r.body(false)
	return e
}

// REST encodes a request in payload format 1.0, as API Gateway's REST APIs do. Header names
// are not lowercased, the single-value maps hold the last value, and absent parts are null.
func REST(r Request) ([]byte, error) { return encode(newRESTEvent(r)) }

func newRESTEvent(r Request) map[string]any {
	header := http.Header{"Host": {r.Host}}
	var written map[string]string
	if r.Spellings != nil {
		written = r.Spellings()
	}
	for name, values := range r.Header {
		texts := make([]string, len(values))
		for i, value := range values {
			texts[i] = httptext.UTF8(value)
		}
		header[spelling(name, written[name], r.Protocol)] = texts
	}
	query := httptext.Query(r.Query)
	resource := "/"
	if i := strings.IndexByte(r.Route, '/'); i >= 0 {
		resource = r.Route[i:]
	} else if rest := strings.TrimPrefix(r.Path, "/"); rest != "" { // a REST API's equivalent of $default
		resource = "/{proxy+}"
		r.Parameters = map[string]string{"proxy": rest}
	}
	domain, _, _ := strings.Cut(r.Host, ":")
	prefix, _, _ := strings.Cut(domain, ".")
	identity := map[string]any{"sourceIp": r.SourceIP, "userAgent": header.Get("User-Agent")}
	for name := range strings.FieldsSeq(`accessKey accountId caller user userArn cognitoIdentityId cognitoIdentityPoolId
		cognitoAuthenticationType cognitoAuthenticationProvider`) {
		identity[name] = nil
	}
	e := map[string]any{
		"resource": resource, "path": r.path(), "httpMethod": r.Method, "pathParameters": orNull(r.Parameters), "stageVariables": nil,
		"headers": lastValues(header), "multiValueHeaders": header,
		"queryStringParameters": lastValues(query), "multiValueQueryStringParameters": orNull(query),
		"body": nil, "isBase64Encoded": false,
		"requestContext": map[string]any{
			"accountId": arn.Account, "apiId": r.API, "stage": r.stage(), "domainName": domain, "domainPrefix": prefix,
			"resourceId": cmp.Or(r.Route, defaultRoute), "resourcePath": resource, "path": r.stagedPath(), "httpMethod": r.Method,
			"protocol": r.Protocol, "identity": identity, "requestId": r.ID, "extendedRequestId": r.ID,
			"requestTime": r.Time.UTC().Format(requestTime), "requestTimeEpoch": r.Time.UnixMilli(),
		},
	}
	if r.Authorization != nil {
		e["requestContext"].(map[string]any)["authorizer"] = r.Authorization.inREST()
	}
	if len(r.Body) > 0 {
		e["body"], e["isBase64Encoded"] = r.body(true)
	}
	if r.Gateway == route.HTTPAPI {
		e["version"] = "1.0"
	}
	return e
}

// spelling returns a header's name as a REST API would pass it on, which handlers rely on. That is as the
// client wrote it, except for a few names that API Gateway capitalizes. HTTP/2 has only lower case.
func spelling(canonical, written, protocol string) string {
	switch {
	case canonical == "User-Agent", canonical == "Authorization", strings.HasPrefix(canonical, "X-Forwarded-"):
		return canonical
	case strings.HasPrefix(protocol, "HTTP/2"):
		return strings.ToLower(canonical)
	}
	return cmp.Or(written, canonical)
}

func lastValues(all map[string][]string) map[string]string {
	last := map[string]string{}
	for name, values := range all {
		for _, value := range values {
			last[name] = value
		}
	}
	return orNull(last)
}

func orNull[V any](m map[string]V) map[string]V {
	if len(m) == 0 {
		return nil
	}
	return m
}

func httpHeaders(r Request) (headers map[string]string, cookies []string) {
	headers = make(map[string]string, len(r.Header)+1)
	// Sorted, so that names that differ only in case always join the same way.
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		lower := strings.ToLower(name)
		joined := httptext.UTF8(strings.Join(r.Header[name], ","))
		if lower == "cookie" {
			for _, line := range r.Header[name] {
				for cookie := range strings.SplitSeq(line, ";") {
					cookies = append(cookies, httptext.UTF8(strings.TrimSpace(cookie)))
				}
			}
			continue
		}
		if before, ok := headers[lower]; ok {
			joined = before + "," + joined
		}
		headers[lower] = joined
	}
	if r.Host != "" {
		headers["host"] = r.Host
	}
	return headers, cookies
}

func queryParameters(query string) map[string]string {
	values := httptext.Query(query)
	parameters := make(map[string]string, len(values))
	for name, v := range values {
		parameters[name] = strings.Join(v, ",")
	}
	return parameters
}
