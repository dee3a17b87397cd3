package static

import (
	"cmp"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"strconv"

	"github.com/klauspost/compress/gzip"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
)

// send writes the response, whose headers describe has set. As in nginx, a range is always of the file
// itself, and the compressed form has its ETag, but weak.
func (s *Server) send(w http.ResponseWriter, r *http.Request, f *file, name string) {
	h := w.Header()
	compressible := rest.Compressible(h, cmp.Or(h.Get("Content-Type"), mime.TypeByExtension(path.Ext(name))), f.size)
	if compressible {
		h.Add("Vary", "Accept-Encoding")
	}
	if !compressible || !rest.WantsGzip(r) || !s.sendCompressed(w, r, f, name) {
		http.ServeContent(w, r, name, f.modified, f.ReadSeekCloser)
	}
}

// sendCompressed reports whether it has responded. It has not if the node lacks the memory for a compressor.
func (s *Server) sendCompressed(w http.ResponseWriter, r *http.Request, f *file, name string) bool {
	h := w.Header()
	strong := h.Get("ETag")
	h.Set("ETag", "W/"+strong)
	if failsCondition(w, r, f, name) {
		return true
	}
	hasCompressor := false
	takeCompressor := func() error {
		if hasCompressor {
			return nil
		}
		err := budget.From(r.Context()).Take(rest.CompressorMemory)
		hasCompressor = err == nil
		return err
	}
	body, release := s.compressed.get(r.Context(), f.identity, f.size, func(to io.Writer) error {
		if err := takeCompressor(); err != nil {
			return err
		}
		return f.compress(to)
	})
	defer release()
	if body == nil && takeCompressor() != nil {
		h.Set("ETag", strong)
		return false
	}
	h.Set("Content-Encoding", "gzip")
	h.Del("Accept-Ranges")
	h.Del("Content-Length")
	if body != nil {
		h.Set("Content-Length", strconv.Itoa(len(body)))
	}
	w.WriteHeader(http.StatusOK)
	switch {
	case r.Method == http.MethodHead:
	case body != nil:
		_, _ = w.Write(body) // the client may have gone
	case f.compress(w) != nil:
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
	return true
}

// failsCondition responds to a request whose condition, such as If-None-Match, calls for no content. For any
// other request, it only sets the file's headers.
func failsCondition(w http.ResponseWriter, r *http.Request, f *file, name string) bool {
	head := *r
	head.Method = http.MethodHead
	probe := unlessOK{ResponseWriter: w}
	http.ServeContent(&probe, &head, name, f.modified, f)
	return probe.responded
}

// unlessOK holds back the status 200.
type unlessOK struct {
	http.ResponseWriter
	responded bool
}

func (u *unlessOK) WriteHeader(status int) {
	if status != http.StatusOK {
		u.responded = true
		u.ResponseWriter.WriteHeader(status)
	}
}

// compress writes all of the file with gzip.
func (f *file) compress(to io.Writer) error {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	packer := gzip.NewWriter(to)
	if _, err := io.CopyN(packer, f, f.size); err != nil {
		return fmt.Errorf("compress a static file: %w", err)
	}
	return packer.Close()
}
