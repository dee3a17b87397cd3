package static

import (
	"cmp"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzhttp"

	"github.com/covey-dev/covey/internal/budget"
)

const (
	// A smaller file fits into one packet anyway, and a larger one would cost any visitor's request too much CPU time.
	minCompressed, maxCompressed = 1 << 10, 32 << 20
	// compressorMemory covers gzip's window and tables.
	compressorMemory = 1 << 20
)

// withGzip compresses the responses of a handler for the clients that accept it.
var withGzip = sync.OnceValue(func() func(http.Handler) http.HandlerFunc {
	wrap, _ := gzhttp.NewWrapper(gzhttp.MinSize(0), gzhttp.EnableZstd(false), gzhttp.ContentTypeFilter(gzhttp.CompressAllContentTypeFilter)) // the options are valid
	return wrap
})

// send writes the response, whose headers describe has set. As in nginx, a range is always of the file
// itself, and the compressed form has its ETag, but weak.
func (f *file) send(w http.ResponseWriter, r *http.Request, name string) {
	serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeContent(w, r, name, f.modified, f) })
	h := w.Header()
	if !f.compressible(h, name) {
		serve(w, r)
		return
	}
	needsStrongTag := r.Header.Get("Range") != "" || r.Header.Get("If-Match") != ""
	wanted := strings.Contains(strings.ToLower(r.Header.Get("Accept-Encoding")), "gzip") && !needsStrongTag
	if !wanted || budget.From(r.Context()).Take(compressorMemory) != nil {
		h.Add("Vary", "Accept-Encoding")
		serve(w, r)
		return
	}
	h.Set("ETag", "W/"+h.Get("ETag"))
	withGzip()(serve)(w, r) // it adds Vary
}

func (f *file) compressible(h http.Header, name string) bool {
	asStored := h.Get("Content-Encoding") != "" || strings.Contains(h.Get("Cache-Control"), "no-transform")
	if asStored || f.size < minCompressed || f.size > maxCompressed {
		return false
	}
	mediaType, _, _ := mime.ParseMediaType(cmp.Or(h.Get("Content-Type"), mime.TypeByExtension(path.Ext(name)))) // an invalid one is empty
	for _, suffix := range []string{"json", "xml", "javascript", "wasm", "/ttf", "/otf"} {
		if strings.HasSuffix(mediaType, suffix) {
			return true
		}
	}
	return strings.HasPrefix(mediaType, "text/")
}
