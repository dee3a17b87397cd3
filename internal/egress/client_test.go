package egress

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/netpolicy"
)

func newClient(t *testing.T, allowed ...string) *Client {
	t.Helper()
	cfg := DefaultConfig()
	cfg.MaxResponseBytes = 8
	for _, a := range allowed {
		cfg.Allowed = append(cfg.Allowed, netip.MustParsePrefix(a))
	}
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func request(t *testing.T, to string) *http.Request {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, to, strings.NewReader("event"))
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func TestLoopbackIsReachedOnlyIfAllowed(t *testing.T) {
	t.Parallel()
	served := make(chan struct{}, 8)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		served <- struct{}{}
		_, _ = w.Write([]byte("0123456789"))
	}))
	t.Cleanup(server.Close)
	// The check applies to the resolved address, so a host name does not bypass it.
	for _, to := range []string{server.URL, strings.Replace(server.URL, "127.0.0.1", "localhost", 1)} {
		if _, err := newClient(t).Send(t.Context(), "shop", request(t, to)); !errors.Is(err, ErrForbidden) {
			t.Errorf("%s: got %v, want it to be forbidden", to, err)
		}
	}
	if len(served) > 0 {
		t.Error("a forbidden request arrived")
	}
	answer, err := newClient(t, "127.0.0.0/8").Send(t.Context(), "shop", request(t, server.URL))
	if err != nil || answer.Status != http.StatusOK || string(answer.Body) != "01234567" {
		t.Errorf("got %+v, %v, want the answer cut at its limit", answer, err)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	}))
	t.Cleanup(server.Close)
	answer, err := newClient(t, "127.0.0.0/8").Send(t.Context(), "shop", request(t, server.URL))
	if err != nil || answer.Status != http.StatusTemporaryRedirect {
		t.Errorf("got %+v, %v, want the redirect itself", answer, err)
	}
}

func TestUnfitURLsAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"file:///etc/passwd", "/relative", "http://", "https://user:secret@example.com/", "gopher://example.com"} {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if err := CheckURL(u); !errors.Is(err, ErrForbidden) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestCeilingHoldsDespiteAnotherAppsOpenConnection(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	cfg := DefaultConfig()
	cfg.Allowed = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	cfg.Ceilings = func(app string) (ofApp, ofCluster netpolicy.List) {
		return map[string]netpolicy.List{"closed": {netpolicy.None}, "narrow": {"127.0.0.1"}}[app], nil
	}
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, app := range []string{"open", "narrow", "closed"} {
		req, _ := http.NewRequest(http.MethodGet, server.URL, nil)
		if _, err := c.Send(t.Context(), app, req); errors.Is(err, ErrForbidden) != (app == "closed") {
			t.Errorf("app %s: %v", app, err)
		}
	}
}
