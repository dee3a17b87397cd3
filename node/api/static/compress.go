package static

import (
	"cmp"
	"mime"
	"net/http"
	"path"
	"sync"

	"github.com/klauspost/compress/gzhttp"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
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
	if !rest.Compressible(h, cmp.Or(h.Get("Content-Type"), mime.TypeByExtension(path.Ext(name))), f.size) {
		serve(w, r)
		return
	}
	if !rest.WantsGzip(r) || budget.From(r.Context()).Take(rest.CompressorMemory) != nil {
		h.Add("Vary", "Accept-Encoding")
		serve(w, r)
		return
	}
	h.Set("ETag", "W/"+h.Get("ETag"))
	withGzip()(serve)(w, r) // it adds Vary
}
