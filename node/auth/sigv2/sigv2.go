// Package sigv2 verifies presigned S3 URLs and forms that use AWS Signature Version 2.
// boto3, version 1 of the AWS CLI and s3cmd still create them by default. All of them sign
// their own requests with version 4, so the Authorization header is not supported.
package sigv2

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // required by the protocol, and sound in an HMAC
	"encoding/base64"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/auth/sigv4"
)

// Claim is an unverified signature.
type Claim struct {
	KeyID, Signature string
	// Texts lists the strings that the client may have signed.
	Texts []string
}

// Matches reports whether secret signed one of the claim's texts.
func (c Claim) Matches(secret string) bool {
	return slices.ContainsFunc(c.Texts, func(text string) bool {
		mac := hmac.New(sha1.New, []byte(secret))
		mac.Write([]byte(text))
		return hmac.Equal([]byte(base64.StdEncoding.EncodeToString(mac.Sum(nil))), []byte(c.Signature))
	})
}

// KeyID returns the access key in a presigned URL, or "".
func KeyID(r *http.Request) string {
	if !strings.Contains(r.URL.RawQuery, "AWSAccessKeyId=") || len(r.Header["Authorization"]) > 0 {
		return ""
	}
	return r.URL.Query().Get("AWSAccessKeyId")
}

// Parse reads a presigned URL. hostBucket is the bucket in the host name, if any.
func Parse(r *http.Request, hostBucket string, now time.Time) (Claim, error) {
	query := r.URL.Query()
	if expires, err := strconv.ParseInt(query.Get("Expires"), 10, 64); err != nil || now.Unix() > expires {
		return Claim{}, &sigv4.Error{Code: sigv4.ExpiredURL, Message: "Request has expired"}
	}
	path := cmp.Or(r.URL.RawPath, r.URL.EscapedPath())
	if hostBucket != "" {
		path = "/" + hostBucket + path
	}
	paths := []string{path}
	if strings.Count(path, "/") == 1 { // botocore signs /BUCKET as /BUCKET/
		paths = append(paths, path+"/")
	}
	c := Claim{KeyID: query.Get("AWSAccessKeyId"), Signature: query.Get("Signature")}
	header := Headers(r)
	for _, path := range paths {
		// Browsers add a content type on their own. As in version 4, it is free unless signed.
		for _, contentType := range slices.Compact([]string{header.Get("Content-Type"), ""}) {
			lines := []string{r.Method, header.Get("Content-Md5"), contentType, query.Get("Expires")}
			c.Texts = append(c.Texts, strings.Join(append(append(lines, amzHeaders(header)...), path+subresources(query)), "\n"))
		}
	}
	return c, nil
}

// Headers returns the headers of r, including those that presigning moved to the query.
// Version 4 moves them in the same way.
func Headers(r *http.Request) http.Header {
	header := r.Header.Clone()
	query := r.URL.Query()
	for _, parameter := range slices.Sorted(maps.Keys(query)) {
		name := http.CanonicalHeaderKey(parameter)
		isHeader := strings.HasPrefix(name, "X-Amz-") || name == "Content-Type" || name == "Content-Md5"
		if isHeader && header[name] == nil {
			header[name] = query[parameter]
		}
	}
	return header
}

// amzHeaders returns the canonical form of the X-Amz headers.
func amzHeaders(header http.Header) (lines []string) {
	lower := func(a, b string) int { return strings.Compare(strings.ToLower(a), strings.ToLower(b)) }
	for _, name := range slices.SortedFunc(maps.Keys(header), lower) {
		if strings.HasPrefix(name, "X-Amz-") {
			// A line break in a parameter must not pass for the start of another header.
			value := strings.ReplaceAll(strings.Join(header[name], ","), "\n", " ")
			lines = append(lines, strings.ToLower(name)+":"+strings.TrimSpace(value))
		}
	}
	return lines
}

// signedParameters must include every parameter that selects an operation.
const signedParameters = `accelerate acl cors delete encryption legal-hold lifecycle location logging notification object-lock
	ownershipControls partNumber policy publicAccessBlock replication requestPayment response-cache-control
	response-content-disposition response-content-encoding response-content-language response-content-type
	response-expires restore retention tagging uploadId uploads versionId versioning versions website`

// subresources returns the part of a query that a signature covers.
func subresources(query url.Values) (text string) {
	separator := "?"
	for name := range strings.FieldsSeq(signedParameters) {
		if !query.Has(name) {
			continue
		}
		text = text + separator + name
		separator = "&"
		if value := query.Get(name); value != "" {
			text += "=" + value
		}
	}
	return text
}
