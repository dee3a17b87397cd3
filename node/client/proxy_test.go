package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestProxyPageIsNotTakenForAResult(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusOK, http.StatusForbidden, http.StatusBadGateway} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer proxy.Close()
		cfg := DefaultConfig()
		cfg.Addresses, cfg.MaxAttempts = []string{proxy.URL}, 1
		c, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Invoke(t.Context(), &Call{Function: "f"}); !errors.Is(err, ErrUnavailable) {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

func TestAProxysRefusalIsExplainedAndNotRetried(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]struct {
		attempts int32
		text     string
	}{
		http.StatusForbidden:             {1, "any proxy in between"},
		http.StatusRequestEntityTooLarge: {1, "client_max_body_size"},
		http.StatusBadGateway:            {2, "502 Bad Gateway"},
	} {
		var attempts atomic.Int32
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			attempts.Add(1)
			http.Error(w, "<html><body>no</body></html>", status)
		}))
		defer proxy.Close()
		cfg := DefaultConfig()
		cfg.Addresses, cfg.MaxAttempts = []string{proxy.URL}, 2
		c, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		check := func(_ any, err error) {
			t.Helper()
			text := fmt.Sprint(err)
			if n := attempts.Swap(0); n != want.attempts || !strings.Contains(text, want.text) || strings.Contains(text, "<html>") {
				t.Errorf("status %d: %d attempts ended in %s", status, n, text)
			}
		}
		check(c.Status(t.Context()))
		check(c.Invoke(t.Context(), &Call{Function: "f"}))
		check(nil, c.DeleteObject(t.Context(), "app", "bucket", "key"))
	}
}
