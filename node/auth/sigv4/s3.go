package sigv4

import (
	"encoding/hex"
	"net/http"
	"net/url"
	"strings"
)

// ServiceS3 has its own signing rules: paths are escaped once and not normalized, and
// the body may be unsigned or signed in chunks.
const ServiceS3 = "s3"

// ServiceAPIGateway signs the requests for the routes of an API, and those for its WebSockets.
const ServiceAPIGateway = "execute-api"

// Values that S3 clients send instead of a body hash.
const (
	unsignedPayload  = "UNSIGNED-PAYLOAD"
	signedChunks     = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
	signedTrailers   = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
	unsignedTrailers = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
)

// Service returns the service named in the request's credential scope, or "". The
// result is unverified and suitable only for routing.
func Service(r *http.Request) string {
	_, service := Scope(r)
	return service
}

// Scope returns the access key and the service that a request names, without verifying them.
func Scope(r *http.Request) (keyID, service string) {
	credential := ""
	if auth := r.Header["Authorization"]; len(auth) > 0 {
		if !strings.HasPrefix(auth[0], algorithm) {
			return "", ""
		}
		_, credential, _ = strings.Cut(auth[0], "Credential=")
		credential, _, _ = strings.Cut(credential, ",")
	} else if strings.Contains(r.URL.RawQuery, "X-Amz-Credential=") {
		_, credential, _ = strings.Cut(r.URL.RawQuery, "X-Amz-Credential=")
		credential, _, _ = strings.Cut(credential, "&")
		credential, _ = url.QueryUnescape(credential) // "" if malformed
	}
	parts := strings.Split(credential, "/")
	if len(parts) != 5 {
		return "", ""
	}
	return parts[0], parts[3]
}

// payloadS3 parses X-Amz-Content-Sha256, which S3 requires except in presigned URLs.
func (c *Claim) payloadS3() error {
	values := c.r.Header["X-Amz-Content-Sha256"]
	switch {
	case len(values) == 0 && c.presigned:
		c.declared = unsignedPayload
		return nil
	case len(values) != 1:
		return &Error{Code: InvalidRequest, Message: "Missing required header for this request: x-amz-content-sha256"}
	}
	c.declared = values[0]
	switch c.declared {
	case unsignedPayload, signedChunks, signedTrailers, unsignedTrailers:
		return nil
	}
	if sum, err := hex.DecodeString(c.declared); err != nil || len(sum) != 32 {
		return &Error{Code: InvalidRequest, Message: "x-amz-content-sha256 must be " + unsignedPayload + ", " + signedChunks + ", " +
			signedTrailers + ", " + unsignedTrailers + " or a valid sha256 value."}
	}
	return nil
}

// VerifyPolicy verifies the signature of a browser form's policy. dayKey looks up the key
// that the credential names.
func VerifyPolicy(credential, policy, signature string, dayKey func(keyID, day string, p Proof) (Key, error)) error {
	scope := strings.Split(credential, "/")
	if len(scope) != 5 || scope[3] != ServiceS3 || scope[4] != terminator {
		return incomplete("x-amz-credential must be KEY/YYYYMMDD/REGION/s3/" + terminator + ", got " + quote(credential) + ".")
	}
	decoded, _ := hex.DecodeString(signature) // what is left does not match
	proof := Proof{scope[2], ServiceS3, []byte(policy), decoded}
	day, err := dayKey(scope[0], scope[1], proof)
	if err != nil {
		return err
	}
	if len(signature) != 2*len(decoded) || !proof.Matches(day) {
		return invalid("The signature does not match the policy.")
	}
	return nil
}
