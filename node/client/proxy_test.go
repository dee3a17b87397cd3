package client

import (
	"errors"
	"net/http"
	"net/http/httptest"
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
