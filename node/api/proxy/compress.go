package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzhttp/writer"
	"github.com/klauspost/compress/gzhttp/writer/gzkp"
	"github.com/klauspost/compress/gzip"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
)

// compress makes a response use gzip, if that is worthwhile and there is memory for it. A stream of unknown length
// stays as it is, because it could hold that memory for hours.
func compress(r *http.Request, response *http.Response) {
	h := response.Header
	size, _ := strconv.ParseInt(h.Get("Content-Length"), 10, 64) // 0 is too small
	if response.StatusCode == http.StatusPartialContent || !rest.Compressible(h, h.Get("Content-Type"), size) {
		return
	}
	h.Add("Vary", "Accept-Encoding")
	hasBody := r.Method != http.MethodHead && response.StatusCode != http.StatusNotModified
	if !hasBody || !rest.WantsGzip(r) || budget.From(r.Context()).Take(rest.CompressorMemory) != nil {
		return
	}
	h.Del("Content-Length")
	h.Del("Accept-Ranges")
	h.Set("Content-Encoding", "gzip")
	if tag := h.Get("ETag"); strings.HasPrefix(tag, `"`) {
		h.Set("ETag", "W/"+tag)
	}
	body := &gzipBody{source: response.Body}
	body.compressor = gzkp.NewWriter(&body.ready, gzip.DefaultCompression)
	response.Body = body
}

// gzipBody compresses a body as it is read.
type gzipBody struct {
	source     io.ReadCloser
	compressor writer.GzipWriter // nil once the source has ended
	ready      bytes.Buffer      // the compressor's output
}

// Read flushes each part, because the source may pause.
func (b *gzipBody) Read(p []byte) (int, error) {
	for b.ready.Len() == 0 && b.compressor != nil {
		n, err := b.source.Read(p)
		_, _ = b.compressor.Write(p[:n]) // writes to a buffer never fail
		switch {
		case err == nil:
			_ = b.compressor.Flush()
		case errors.Is(err, io.EOF):
			_ = b.compressor.Close()
			b.compressor = nil
		default:
			return 0, err
		}
	}
	return b.ready.Read(p)
}

func (b *gzipBody) Close() error { return b.source.Close() }
