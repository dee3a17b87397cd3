package s3store

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestParseRefusesMistakes(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"https://bucket/prefix":                                        "must have the form",
		"s3://key:hunter2@bucket":                                      "must not contain credentials",
		"s3://key:hunter2/x@bucket":                                    "must have the form",
		"s3://host:9000/bucket":                                        "goes in ?endpoint=",
		"s3://bucket?endpoint=host:9000":                               "must be https://HOST",
		"s3://bucket?endpoint=http://host//b":                          "must be https://HOST",
		"s3://bucket?addressing=dns":                                   "virtual or path",
		"s3://bucket?addressing=virtual&endpoint=http://10.0.0.1:9000": "needs a host name",
		"s3://bucket?endpoint=http://key:hunter2%40host":               "must not contain credentials",
		"s3://bucket?endpoint=http://host?key=hunter2":                 "must be https://HOST",
		"s3://bucket?versions=all":                                     "delete or keep",
		"s3://bucket?timeout=0":                                        "must be a duration",
		"s3://bucket?secret-key=hunter2":                               "unknown option",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// open returns a client for a server that answers every request with handle.
func open(t *testing.T, timeout string, handle http.HandlerFunc) *Store {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	at, err := Parse("s3://bucket/prefix?region=here&timeout=" + timeout + "&endpoint=" + server.URL)
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestRequestsFailWhenTheStoreHangs(t *testing.T) {
	s := open(t, "50ms", func(w http.ResponseWriter, r *http.Request) {
		if _, _ = io.Copy(io.Discard, r.Body); strings.HasSuffix(r.URL.Path, "/half") {
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			w.Header().Set("Content-Length", "2")
			fmt.Fprint(w, "x")
			_ = http.NewResponseController(w).Flush()
		}
		<-r.Context().Done()
	})
	_, upload := s.Upload(t.Context(), "x", strings.NewReader("x"))
	body, _, read := s.Get(t.Context(), "half")
	if read == nil {
		_, read = io.ReadAll(body)
		_ = body.Close()
	}
	for i, err := range []error{s.Test(t.Context()), upload, read, s.List(t.Context(), "x", nil), s.Delete(t.Context(), "x")} {
		if !errors.Is(err, ErrStalled) {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

func TestStoreThatDropsWritesFailsTheTest(t *testing.T) {
	s := open(t, "1h", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		if r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
		} else if r.Method == http.MethodGet {
			fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
		}
	})
	if err := s.Test(t.Context()); err == nil || !strings.Contains(err.Error(), "read-after-write") {
		t.Fatal(err)
	}
}
