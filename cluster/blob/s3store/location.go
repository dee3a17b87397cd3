package s3store

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/covey-dev/covey/internal/clock"
)

// Scheme starts every location.
const Scheme = "s3://"

// defaultTimeout is how long a request may make no progress.
const defaultTimeout = 15 * time.Second

// endpointForm admits only paths that need no escaping.
var endpointForm = regexp.MustCompile(`^https?://[^/?#]+(/[\w.~-]+)*$`)

// Location is a place in a bucket, and the way to reach it. It holds no credentials.
type Location struct {
	// Path is a key or a prefix, without slashes at its ends. It may be empty.
	Bucket, Path string

	endpoint *url.URL // nil means AWS
	region   string
	timeout  time.Duration
	// addressing says whether the bucket is part of the host name or of the path.
	addressing minio.BucketLookupType
	// keepVersions leaves the versions of deleted objects to the bucket's own rules.
	keepVersions bool
}

// Parse reads s3://BUCKET/PATH?endpoint=URL&region=NAME&timeout=DURATION&addressing=virtual&versions=keep. Only
// the bucket is required. Errors do not repeat the text, because it may contain a password.
func Parse(text string) (Location, error) {
	u, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(text, Scheme) || u.Fragment != "" {
		return Location{}, errors.New("the URL must have the form s3://BUCKET/PATH?endpoint=https://HOST:PORT&region=NAME")
	}
	l := Location{Bucket: u.Host, Path: strings.Trim(u.Path, "/"), timeout: defaultTimeout}
	query, err := url.ParseQuery(u.RawQuery)
	switch {
	case err != nil:
		return l, fmt.Errorf("read the URL's options: %w", err)
	case strings.Contains(text, "@"), strings.Contains(query.Get("endpoint"), "@"):
		return l, errors.New("the URL must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case s3utils.CheckValidBucketName(l.Bucket) != nil || strings.Contains(l.Bucket, ":"):
		return l, fmt.Errorf("%q is not a bucket name; the server's address goes in ?endpoint=https://HOST:PORT", l.Bucket)
	}
	for name := range query {
		switch value := query.Get(name); name {
		case "region":
			l.region = value
		case "endpoint":
			value = strings.TrimSuffix(value, "/")
			l.endpoint, err = url.Parse(value)
			if !endpointForm.MatchString(value) || err != nil {
				return l, errors.New("the endpoint must be https://HOST[:PORT][/PATH] or http://HOST[:PORT][/PATH]")
			}
		case "addressing":
			l.addressing = map[string]minio.BucketLookupType{"virtual": minio.BucketLookupDNS, "path": minio.BucketLookupPath}[value]
			if l.addressing == minio.BucketLookupAuto {
				return l, fmt.Errorf("addressing %q must be virtual or path", value)
			}
		case "versions":
			l.keepVersions = value == "keep"
			if !l.keepVersions && value != "delete" {
				return l, fmt.Errorf("versions %q must be delete or keep", value)
			}
		case "timeout":
			if l.timeout, err = clock.ParseDuration(value); err != nil || l.timeout <= 0 {
				return l, fmt.Errorf("timeout %q must be a duration such as 30s", value)
			}
		default:
			return l, fmt.Errorf("unknown option %q; the options are endpoint, region, addressing, timeout and versions", name)
		}
	}
	if l.addressing == minio.BucketLookupDNS && net.ParseIP(l.server().Hostname()) != nil {
		return l, errors.New("addressing=virtual needs a host name in the endpoint, because it connects to BUCKET.HOST")
	}
	return l, nil
}

// String returns the bucket and the path.
func (l Location) String() string { return strings.TrimSuffix(Scheme+l.Bucket+"/"+l.Path, "/") }

// Join returns the location of name below l.
func (l Location) Join(name string) Location {
	l.Path = strings.TrimPrefix(l.Path+"/"+name, "/")
	return l
}

func (l Location) server() *url.URL {
	return cmp.Or(l.endpoint, &url.URL{Scheme: "https", Host: "s3.amazonaws.com"})
}
