package sigv4

import (
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

const (
	// algorithm is the only supported signing algorithm.
	algorithm = "AWS4-HMAC-SHA256"
	// terminator ends every credential scope.
	terminator = "aws4_request"
	// basicTime and dayLayout are the AWS timestamp and date layouts.
	basicTime = "20060102T150405Z"
	dayLayout = "20060102"
	// maxScope limits the length of a credential.
	maxScope = 256
)

// Window is the maximum clock skew between a client and the node.
const Window = 5 * time.Minute

// MaxExpires is the maximum lifetime of a presigned URL.
const MaxExpires = 7 * 24 * time.Hour

// Claim is a parsed but unverified signature. It refers to its request, which must not
// be modified while the Claim is in use.
type Claim struct {
	// KeyID is the access key's id.
	KeyID string
	// Day is the date of the signature, YYYYMMDD.
	Day string

	r         *http.Request
	region    string
	service   string
	timestamp string // as it appears in the string to sign
	// names holds the signed headers, sorted. list is the client's original string.
	names     []string
	list      string
	signature [32]byte
	// declared is the body hash from X-Amz-Content-Sha256, if any.
	declared  string
	presigned bool
}

// Signed reports whether r carries an AWS signature, valid or not. A request with
// another Authorization scheme counts as unsigned regardless of its query. Signed does
// not allocate.
func Signed(r *http.Request) bool {
	if auth := r.Header["Authorization"]; len(auth) > 0 {
		return strings.HasPrefix(auth[0], "AWS")
	}
	return strings.Contains(r.URL.RawQuery, "X-Amz-Signature=") || strings.Contains(r.URL.RawQuery, "X-Amz-Algorithm=")
}

// Parse reads the signature of a request for service that arrived at now. The caller
// must still verify the claim. Errors are of type [*Error].
func Parse(r *http.Request, service string, now time.Time) (*Claim, error) {
	c := &Claim{r: r, service: service}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, errQuery
	}
	auth := r.Header["Authorization"]
	c.presigned = len(auth) == 0
	inQuery := query.Has("X-Amz-Signature") || query.Has("X-Amz-Algorithm")
	if len(auth) > 1 || len(auth) == 1 && inQuery {
		return nil, incomplete("Only one way to authenticate may be used: one Authorization header or one set of query-string parameters.")
	}
	var p parts
	if c.presigned {
		p, err = fromQuery(query)
	} else {
		p, err = fromHeader(auth[0], r.Header)
	}
	if err != nil {
		return nil, err
	}
	for _, step := range []func(parts) error{c.credential, c.headers, c.payload} {
		if err := step(p); err != nil {
			return nil, err
		}
	}
	return c, c.time(p, now)
}

// RefuseToken fails with an [*Error] if r has a session token. Call it for a key that has none.
func RefuseToken(r *http.Request) error {
	const name = "X-Amz-Security-Token"
	if len(r.Header[name]) == 0 && !r.URL.Query().Has(name) {
		return nil
	}
	return &Error{Code: UnrecognizedClient, Message: "The security token included in the request is invalid. " +
		"Access keys of this cluster have no session token: unset AWS_SESSION_TOKEN."}
}

// parts holds the raw components of a signature.
type parts struct {
	credential, signedHeaders, signature string
	// date is the signing time. httpDate is set if it came from the Date header.
	date     time.Time
	httpDate bool
	// expires is the lifetime of a presigned URL.
	expires time.Duration
}

// fromHeader parses the Authorization header.
func fromHeader(auth string, header http.Header) (parts, error) {
	name, rest, _ := strings.Cut(auth, " ")
	if name != algorithm {
		return parts{}, unsupported(name)
	}
	var p parts
	for field := range strings.SplitSeq(rest, ",") {
		key, value, ok := strings.Cut(strings.Trim(field, " "), "=")
		var into *string
		switch key {
		case "Credential":
			into = &p.credential
		case "SignedHeaders":
			into = &p.signedHeaders
		case "Signature":
			into = &p.signature
		}
		if !ok || into == nil || *into != "" {
			return parts{}, incomplete("The Authorization header is malformed: it must be " +
				algorithm + " Credential=…, SignedHeaders=…, Signature=…, each once.")
		}
		*into = value
	}
	var missing []string
	for _, need := range []struct{ name, value string }{
		{"Credential", p.credential}, {"Signature", p.signature}, {"SignedHeaders", p.signedHeaders},
	} {
		if need.value == "" {
			missing = append(missing, "Authorization header requires '"+need.name+"' parameter.")
		}
	}
	basic := header["X-Amz-Date"]
	date := header["Date"]
	var err error
	switch {
	case len(basic) == 1:
		p.date, err = time.Parse(basicTime, basic[0])
	case len(basic) == 0 && len(date) == 1:
		p.httpDate = true
		if p.date, err = http.ParseTime(date[0]); err != nil {
			p.date, err = time.Parse(basicTime, date[0])
		}
	default:
		missing = append(missing, "Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header.")
	}
	if len(missing) > 0 {
		return parts{}, incomplete(strings.Join(missing, " "))
	}
	if err != nil {
		return parts{}, incomplete("Date must be in ISO-8601 'basic format', such as 20150830T123600Z.")
	}
	return p, nil
}

// fromQuery parses the parameters of a presigned URL.
func fromQuery(query url.Values) (parts, error) {
	var p parts
	var name, date, expires string
	for _, want := range []struct {
		name string
		into *string
	}{
		{"X-Amz-Algorithm", &name},
		{"X-Amz-Credential", &p.credential},
		{"X-Amz-Signature", &p.signature},
		{"X-Amz-SignedHeaders", &p.signedHeaders},
		{"X-Amz-Date", &date},
		{"X-Amz-Expires", &expires},
	} {
		values := query[want.name]
		if len(values) != 1 || values[0] == "" {
			return parts{}, incomplete("AWS query-string parameters must include '" + want.name + "', once.")
		}
		*want.into = values[0]
	}
	if name != algorithm {
		return parts{}, unsupported(name)
	}
	var err error
	if p.date, err = time.Parse(basicTime, date); err != nil {
		return parts{}, incomplete("X-Amz-Date must be in ISO-8601 'basic format', such as 20150830T123600Z.")
	}
	seconds, err := strconv.ParseUint(expires, 10, 32)
	if err != nil || seconds == 0 || seconds > uint64(MaxExpires/time.Second) {
		return parts{}, incomplete("X-Amz-Expires must be a number of seconds from 1 to 604800, which is a week.")
	}
	p.expires = time.Duration(seconds) * time.Second
	return p, nil
}

func unsupported(name string) error {
	return incomplete("Unsupported AWS 'algorithm': " + quote(name) + ". Only " + algorithm + " is supported.")
}

// credential parses KEY/DAY/REGION/SERVICE/aws4_request. A cluster has no region, so
// any is accepted; the signature still covers it.
func (c *Claim) credential(p parts) error {
	fields := strings.Split(p.credential, "/")
	strange := func(c rune) bool { return c <= ' ' || c > '~' }
	complete := len(fields) == 5 && !slices.Contains(fields, "")
	if !complete || len(p.credential) > maxScope || strings.ContainsFunc(p.credential, strange) {
		return incomplete("Credential must have 5 slash-delimited elements, KEY/YYYYMMDD/REGION/SERVICE/" + terminator +
			", got " + quote(p.credential) + ".")
	}
	c.KeyID = fields[0]
	c.Day = fields[1]
	c.region = fields[2]
	c.timestamp = p.date.UTC().Format(basicTime)
	switch {
	case fields[4] != terminator:
		return invalid("Credential should be scoped with a valid terminator: '" + terminator + "', not " + quote(fields[4]) + ".")
	case fields[3] != c.service:
		return invalid("Credential should be scoped to correct service: '" + c.service + "', not " + quote(fields[3]) + ".")
	case c.Day != c.timestamp[:len(dayLayout)]:
		return invalid("Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: " +
			quote(c.Day) + " != '" + c.timestamp[:len(dayLayout)] + "', from '" + c.timestamp + "'.")
	}
	return nil
}

// headers parses the list of signed headers and checks that it includes the required
// ones.
func (c *Claim) headers(p parts) error {
	c.list = p.signedHeaders
	c.names = strings.Split(p.signedHeaders, ";")
	for i, name := range c.names {
		valid := isHeaderName(name) || name == ":authority"
		inOrder := i == 0 || c.names[i-1] < name
		if !valid || !inOrder {
			return incomplete("SignedHeaders must be lower-case names of headers in alphabetical order, separated by ';'.")
		}
	}
	if !c.covers("host") && !c.covers(":authority") { // its name in HTTP/2
		return invalid("'Host' must be a 'SignedHeader' in the AWS Authorization.")
	}
	if p.httpDate && !c.covers("date") {
		return invalid("'Date' must be a 'SignedHeader' in the AWS Authorization, since there is no 'X-Amz-Date'.")
	}
	for name := range c.r.Header {
		// A proxy must not be able to change the meaning of a request.
		if strings.HasPrefix(name, "X-Amz-") && !c.covers(strings.ToLower(name)) {
			return invalid("There were headers present in the request which were not signed: " + quote(strings.ToLower(name)) + ".")
		}
	}
	signature, err := hex.DecodeString(p.signature)
	if err != nil || len(signature) != len(c.signature) {
		return incomplete("Signature must be 64 hexadecimal digits.")
	}
	copy(c.signature[:], signature)
	return nil
}

func (c *Claim) covers(name string) bool {
	_, ok := slices.BinarySearch(c.names, name)
	return ok
}

// payload parses the body hash, if present. AWS clients omit it for services other than
// S3, in which case it is computed from the body.
func (c *Claim) payload(parts) error {
	if c.service == ServiceS3 {
		return c.payloadS3()
	}
	values := c.r.Header["X-Amz-Content-Sha256"]
	if len(values) == 0 {
		return nil
	}
	sum, err := hex.DecodeString(values[0])
	if err != nil || len(sum) != 32 || len(values) > 1 {
		return invalid("The value of 'x-amz-content-sha256' must be the SHA-256 of the payload in hexadecimal: " +
			"this service takes neither unsigned nor chunk-signed payloads.")
	}
	c.declared = values[0]
	return nil
}

// time rejects a signature outside its validity period, with the same messages as AWS.
func (c *Claim) time(p parts, now time.Time) error {
	date := p.date
	text := func(t time.Time) string { return t.UTC().Format(basicTime) }
	earliest := now.Add(-Window)
	latest := now.Add(Window)
	switch {
	case c.service == ServiceS3 && c.presigned && now.After(date.Add(p.expires)):
		return &Error{Code: ExpiredURL, Message: "Request has expired"}
	case c.service == ServiceS3 && (date.After(latest) || !c.presigned && date.Before(earliest)):
		return &Error{Code: Skewed, Message: "The difference between the request time and the current time is too large."}
	case date.After(latest):
		return invalid("Signature not yet current: " + text(date) + " is still later than " + text(latest) +
			" (" + text(now) + " + 5 min.)")
	case c.presigned && now.After(date.Add(p.expires)):
		return invalid("Signature expired: " + text(date.Add(p.expires)) + " is now earlier than " + text(now) +
			" (the URL was signed at " + text(date) + " for " + strconv.Itoa(int(p.expires/time.Second)) + " seconds)")
	case !c.presigned && date.Before(earliest):
		return invalid("Signature expired: " + text(date) + " is now earlier than " + text(earliest) +
			" (" + text(now) + " - 5 min.)")
	}
	return nil
}

// isHeaderName reports whether s is a valid lower-case header name (RFC 9110).
func isHeaderName(s string) bool {
	return httpguts.ValidHeaderFieldName(s) && s == strings.ToLower(s)
}

// quote truncates and quotes client input for an error message.
func quote(s string) string {
	const maxLen = 64
	if len(s) > maxLen {
		s = strings.ToValidUTF8(s[:maxLen], "") + "…"
	}
	return "'" + s + "'"
}
