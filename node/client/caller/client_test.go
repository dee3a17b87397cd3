package caller

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/covey-dev/covey/node/client"
)

// node answers requests without a network.
type node func(http.ResponseWriter, *http.Request)

func (n node) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	n(w, r)
	return w.Result(), nil
}

func functionOn(t *testing.T, n node) *Function[int, int] {
	api, err := client.New(client.Config{Addresses: []string{"a"}, Transport: n})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	return NewFunction[int, int](&Client{api}, "f")
}

func TestWaitReturnsAnErrorStatusAsInvokeDoes(t *testing.T) {
	f := functionOn(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"status": "failed", "http_status": 404, "reason": "the response was 404 Not Found"}`)
	})
	_, err := f.Wait(t.Context(), "id")
	if failure, ok := errors.AsType[*Error](err); !ok || failure.Type != "HTTP404" || !errors.Is(err, ErrFailed) {
		t.Errorf("got %v", err)
	}
}
