package sigv2

import (
	"net/http/httptest"
	"net/url"
	"testing"
	"time"
)

func TestSignatureCoversTheRequest(t *testing.T) {
	t.Parallel()
	// OpenSSL has signed "GET\n\n\n2000\n/photos/cat.jpg" with the secret "quail".
	signed := "?AWSAccessKeyId=k&Expires=2000&Signature=" + url.QueryEscape("V6AE8fJ2tcddnEF5mmNIePV7YGc=")
	for _, c := range []struct {
		name, method, bucket, target string
		now                          int64
		valid                        bool
	}{
		{"as signed", "GET", "", "/photos/cat.jpg" + signed, 2000, true},
		{"bucket in the host", "GET", "photos", "/cat.jpg" + signed, 0, true},
		{"expired", "GET", "", "/photos/cat.jpg" + signed, 2001, false},
		{"another method", "PUT", "", "/photos/cat.jpg" + signed, 0, false},
		{"another key", "GET", "", "/photos/dog.jpg" + signed, 0, false},
		{"another operation", "GET", "", "/photos/cat.jpg" + signed + "&tagging", 0, false},
		{"another header", "GET", "", "/photos/cat.jpg" + signed + "&x-amz-acl=private", 0, false},
	} {
		claim, err := Parse(httptest.NewRequest(c.method, c.target, nil), c.bucket, time.Unix(c.now, 0))
		if valid := err == nil && claim.Matches("quail"); valid != c.valid || claim.Matches("owl") {
			t.Errorf("%s: valid is %v, with the error %v", c.name, valid, err)
		}
	}
}
