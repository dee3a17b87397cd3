package proxy

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
)

// compressed returns a script as a request gets it. The changes are pairs of a name and a value.
func compressed(method, accepted string, body io.Reader, size int, changes ...string) *http.Response {
	r := httptest.NewRequest(method, "/", nil)
	r.Header.Set("Accept-Encoding", accepted)
	h := http.Header{"Content-Type": {"text/javascript"}, "Content-Length": {strconv.Itoa(size)}, "Etag": {`"a"`}}
	for i := 0; i < len(changes); i += 2 {
		h.Set(changes[i], changes[i+1])
	}
	response := &http.Response{StatusCode: http.StatusOK, Header: h, Body: io.NopCloser(body)}
	compress(r, response)
	return response
}

func TestWhichResponsesAreCompressed(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("quail ", 20_000)
	for _, c := range []struct {
		name, method, accepted string
		changes                []string
		want                   bool
	}{
		{"a script", "GET", "br, gzip;q=0.5", nil, true},
		{"not accepted", "GET", "br", nil, false},
		{"declined", "GET", "gzip;q=0", nil, false},
		{"no body", "HEAD", "gzip", nil, false},
		{"an image", "GET", "gzip", []string{"Content-Type", "image/png"}, false},
		{"a stream", "GET", "gzip", []string{"Content-Length", ""}, false},
		{"encoded", "GET", "gzip", []string{"Content-Encoding", "br"}, false},
		{"forbidden", "GET", "gzip", []string{"Cache-Control", "no-transform"}, false},
	} {
		response := compressed(c.method, c.accepted, strings.NewReader(text), len(text), c.changes...)
		h, body := response.Header, io.Reader(response.Body)
		if got := h.Get("Content-Encoding") == "gzip"; got != c.want {
			t.Fatalf("%s: got %v", c.name, h)
		}
		if c.want {
			if h.Get("Content-Length") != "" || h.Get("ETag") != `W/"a"` || h.Get("Vary") != "Accept-Encoding" {
				t.Errorf("%s: got %v", c.name, h)
			}
			body, _ = gzip.NewReader(body)
		}
		if got, err := io.ReadAll(body); string(got) != text {
			t.Errorf("%s: got %d bytes, %v", c.name, len(got), err)
		}
	}
}

func TestACompressedResponseDeliversItsBeginningAndItsFailure(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	body, err := gzip.NewReader(compressed("GET", "gzip", io.MultiReader(strings.NewReader("first"), iotest.ErrReader(broken)), 5000).Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(body); string(got) != "first" || !errors.Is(err, broken) {
		t.Errorf("got %q, %v", got, err)
	}
}
