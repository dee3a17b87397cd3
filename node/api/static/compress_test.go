package static

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

type textFile struct{ *strings.Reader }

func (textFile) Close() error { return nil }

func TestCompressionKeepsCachesAndRangesRight(t *testing.T) {
	t.Parallel()
	content := strings.Repeat("export const a = 1;\n", 1000)
	s := NewServer(nil, nil, zerolog.Nop())
	get := func(name string, header ...string) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		f := &file{ReadSeekCloser: textFile{strings.NewReader(content)}, size: int64(len(content)), etag: "tag"}
		f.describe(w.Header(), nil)
		s.send(w, r, f, name)
		return w
	}
	const accept, browser = "Accept-Encoding", "gzip, deflate, br, zstd"
	packed := get("app.js", accept, browser)
	length := strconv.Itoa(packed.Body.Len())
	unpacker, err := gzip.NewReader(packed.Body)
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := io.ReadAll(unpacker); string(text) != content || packed.Header().Get("Content-Length") != length {
		t.Errorf("got %d bytes, and %v", len(text), packed.Header())
	}
	for name, c := range map[string]struct {
		got                  *httptest.ResponseRecorder
		status               int
		encoding, etag, vary string
	}{
		"browser":      {packed, 200, "gzip", `W/"tag"`, accept},
		"plain client": {get("app.js"), 200, "", `"tag"`, accept},
		"refusal":      {get("app.js", accept, "gzip;q=0"), 200, "", `"tag"`, accept},
		"revalidation": {get("app.js", accept, browser, "If-None-Match", `W/"tag"`), 304, "", `W/"tag"`, accept},
		"range":        {get("app.js", accept, browser, "Range", "bytes=0-5"), 206, "", `"tag"`, accept},
		"resumed gzip": {get("app.js", accept, browser, "Range", "bytes=9-", "If-Range", `W/"tag"`), 200, "", `"tag"`, accept},
		"image":        {get("a.png", accept, browser), 200, "", `"tag"`, ""},
	} {
		h := c.got.Header()
		if c.got.Code != c.status || h.Get("Content-Encoding") != c.encoding || h.Get("ETag") != c.etag || strings.Join(h["Vary"], ",") != c.vary {
			t.Errorf("%s: got %d, %v", name, c.got.Code, h)
		}
	}
}
