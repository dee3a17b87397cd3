package proxy

import "testing"

func TestCookiesStayWithTheirApp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ prefix, sent, want string }{
		{"/app/shop", "a=1; Path=/; HttpOnly", "a=1; Path=/app/shop; HttpOnly"},
		{"/app/shop", "a=1;pAtH =\t/admin/ ;Secure", "a=1; Path=/app/shop/admin/;Secure"},
		{"/app/shop", "a=1; Path=/app/shop; Path=/app/shop/x", "a=1; Path=/app/shop; Path=/app/shop/x"},
		{"/app/shop", "a=1; Path=/app/shop; Path=/app", "a=1; Path=/app/shop; Path=/app/shop/app"},
		{"/app/shop", "a=1; Path=/app/shop2", "a=1; Path=/app/shop/app/shop2"},
		{"/app/shop", `a="1; Path=/"; DOMAIN=example.com; Path`, `a="1; Path=/app/shop/"; Path=/app/shop`},
		{"/app/shop", "path=/", "path=/"},
		{"", "a=1; Domain=apps.example.com; Path=/", "a=1; Path=/"},
	} {
		if got := confineCookie(c.sent, c.prefix); got != c.want {
			t.Errorf("%q under %q became %q, want %q", c.sent, c.prefix, got, c.want)
		}
	}
}
