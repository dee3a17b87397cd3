package proxy

import (
	"encoding/base64"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/auth"
)

func TestHeadersThatAFunctionSees(t *testing.T) {
	t.Parallel()
	proxies, err := sender.ParseNetworks([]string{"10.0.0.0/8", "::1"})
	if err != nil {
		t.Fatal(err)
	}
	claims := http.Header{
		"X-Forwarded-For": {"6.6.6.6, 203.0.113.9", "10.0.0.2"}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-Host": {"shop.test"},
		"X-Forwarded-Prefix": {"/outer/"}, "Forwarded": {"for=a"}, "X-Real-Ip": {"b"}, "X_forwarded_for": {"c"}, "Script_name": {"/d"},
		"X.forwarded.for": {"e"}, "Client-Ip": {"f"}, "X-Scheme": {"g"}, "Cloudfront-Viewer-Address": {"h"},
		"X-Original-Url": {"/admin"}, "Content_type": {"text/xml"},
		"Cloudfront-Forwarded-Proto": {"https"}, "Cloudfront-Is-Mobile-Viewer": {"true"}, "X-Amzn-Oidc-Identity": {"ann"}, "X-Appengine-Cron": {"true"},
		"X-Goog-Authenticated-User-Email": {"ann"}, "X-Ms-Client-Principal-Name": {"ann"}, "X-Vercel-Ip-Country": {"NO"}, "X-Vercel-Forwarded-For": {"i"},
		"X-Amzn-Request-Context": {"j"}, "X-Amzn-Lambda-Context": {"k"}, "X-Amzn-Mtls-Clientcert-Subject": {"CN=ann"},
		"X-Apigateway-Api-Userinfo": {"l"}, "X-Endpoint-Api-Userinfo": {"m"},
	}
	own := http.Header{"Authorization": {"Bearer covey_own"}, "Date": {"today"}, "X-Amz-Date": {"now"}}
	const stranger = "192.0.2.1"
	for _, tc := range []struct {
		name, from, client string
		sent, want         http.Header
	}{
		{"a stranger's claims", stranger, stranger, claims, nil},
		{"what a trusted proxy passes on", "10.0.0.1", "203.0.113.9", claims, http.Header{
			"X-Forwarded-For": {"203.0.113.9, 10.0.0.2, 10.0.0.1"}, "X-Forwarded-Proto": {"https"},
		}},
		{"a trusted proxy's named headers", "[::1]", "203.0.113.9", claims, http.Header{
			"X-Forwarded-For": {"203.0.113.9, 10.0.0.2, ::1"}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-Host": {"shop.test"},
			"X-Forwarded-Prefix": {"/outer/app/a"}, "Forwarded": {"for=a"}, "X-Real-Ip": {"b"},
		}},
		{"end-to-end headers", stranger, stranger, own, own},
		{"hop-by-hop headers", stranger, stranger, http.Header{"Connection": {"x-hop, X-Forwarded-For"}, "X-Hop": {"1"}, "Proxy-Authorization": {"2"}}, nil},
		{"Covey's headers", stranger, stranger, http.Header{"X-Covey-App": {"1"}, "X_covey_app": {"2"}}, nil},
		{"the same variables as Covey's", stranger, stranger, http.Header{"X+covey~authorizer": {"1"}, "X-Forwarded!for": {"2"}}, nil},
		{"Covey's token", stranger, stranger, http.Header{"Authorization": {"other", "bearer  " + auth.NewSecret()}}, nil},
		{"Covey's token as a password", stranger, stranger, http.Header{
			"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte("me:"+auth.NewSecret()))},
		}, nil},
	} {
		r := httptest.NewRequest("GET", "/app/a/b%2Fc", nil)
		r.RemoteAddr, r.Header = tc.from+":1", tc.sent.Clone()
		want := http.Header{"X-Forwarded-For": {stranger}, "X-Forwarded-Proto": {"http"}, "X-Forwarded-Host": {r.Host}, "X-Forwarded-Prefix": {"/app/a"}}
		maps.Copy(want, tc.want)
		trusted := sender.Proxies{Networks: proxies}
		if tc.from == "[::1]" {
			trusted.Headers = []string{"X-Forwarded-Host", "X-Forwarded-Prefix", "Forwarded", "X-Real-Ip"}
		}
		got := NewRequest(trusted.Resolve(r), "/b%2Fc")
		if diff := cmp.Diff(want, got.Header()); diff != "" || got.Client != tc.client {
			t.Errorf("%s: client %s, want %s; headers (-want +got):\n%s", tc.name, got.Client, tc.client, diff)
		}
		attributes := got.Attributes()
		for name, values := range want {
			if value := attributes.Get("http-header-" + strings.ToLower(name)); value != values[0] || len(attributes) != 5+len(want) {
				t.Errorf("%s: %s is %q among the attributes %v", tc.name, name, value, attributes)
			}
		}
	}
}
