package sender

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOnlyATrustedProxyVouches(t *testing.T) {
	t.Parallel()
	const claims = "X-Forwarded-For=6.6.6.6, 192.0.2.7|X-Forwarded-Proto=https|X-Forwarded-Host=outer|X-User=ann|X_User=bob"
	for _, c := range []struct{ name, peer, named, header, want string }{
		{"a stranger", "192.0.2.1", "x-forwarded-host x-user", claims, "192.0.2.1 [] http://inner "},
		{"a proxy", "10.0.0.1", "", claims, "192.0.2.7 [10.0.0.1] https://inner annbob"},
		{"named headers", "10.0.0.1", "x-forwarded-host x-user", claims, "192.0.2.7 [10.0.0.1] https://outer ann"},
		{"the proxy's own request", "10.0.0.1", "", "A=b", "10.0.0.1 [] http://inner "},
		{"two proxies", "10.0.0.1", "", "X-Forwarded-For=10.0.0.9,[2001:db8::1]:5|X-Forwarded-For=10.0.0.2", "2001:db8::1 [10.0.0.2 10.0.0.1] http://inner "},
		{"a hidden client", "10.0.0.1", "", "X-Forwarded-For=6.6.6.6, unknown", "10.0.0.1 [] http://inner "},
		{"an appended scheme", "10.0.0.1", "", "X-Forwarded-Proto=https|X-Forwarded-Proto=http", "10.0.0.1 [] http://inner "},
		{"an invalid scheme", "10.0.0.1", "", "X-Forwarded-Proto=https://evil/?", "10.0.0.1 [] http://inner "},
	} {
		networks, networksErr := ParseNetworks([]string{"10.0.0.0/8"})
		headers, headersErr := ParseHeaders(strings.Fields(c.named))
		if err := errors.Join(networksErr, headersErr); err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequest("GET", "http://inner/", nil)
		r.RemoteAddr = c.peer + ":1"
		for field := range strings.SplitSeq(c.header, "|") {
			name, value, _ := strings.Cut(field, "=")
			r.Header.Add(name, value)
		}
		r = Proxies{networks, headers}.Resolve(r)
		s := Of(r)
		got := fmt.Sprintf("%s %v %s://%s %s", s.Address(), s.Via, s.Scheme(), r.Host, r.Header.Get("X-User")+r.Header.Get("X_User"))
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
