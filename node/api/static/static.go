// Package static serves the files of a route from a bucket or from a folder of a function's
// package. The entry node reads them itself, so no instance runs. A public route withholds the files that look private.
package static

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// responseMemory covers the buffers through which a file is copied.
const responseMemory = 64 << 10

// Server serves static files. It is safe for concurrent use.
type Server struct {
	buckets *bucket.Store
	unpack  Unpack
	log     zerolog.Logger
	// digests has the SHA-256 sums of packaged files, verdicts says which files public routes withhold, and compressed has
	// files in gzip's format.
	digests, verdicts, compressed cache
}

// Unpack returns the directory with a package's files, which exists until release.
type Unpack func(ctx context.Context, app, digest string, parts ...string) (dir string, release func(), err error)

// NewServer returns a server with empty caches.
func NewServer(buckets *bucket.Store, unpack Unpack, log zerolog.Logger) *Server {
	return &Server{
		buckets: buckets, unpack: unpack, log: log.With().Str("component", "static").Logger(),
		digests: cache{limit: maxDigestBytes}, verdicts: cache{limit: maxVerdictBytes}, compressed: cache{limit: maxCompressedBytes},
	}
}

// file is an open file with its metadata.
type file struct {
	io.ReadSeekCloser
	size int64
	etag string
	// identity differs for files with different content, even if somebody has given them the same ETag.
	identity string
	modified time.Time // zero if unknown
	headers  map[string]string
}

// Request names a file of a route.
type Request struct {
	View  *state.View
	Route *clusterpb.Trigger
	// Name is the decoded path below the route.
	Name string
}

// Serve responds with a file. If it finds that only by adding a suffix to the name, such as .html, allow
// can refuse it. Serve writes nothing if it returns an error.
func (s *Server) Serve(w http.ResponseWriter, r *http.Request, wanted Request, allow func(suffix string) error) error {
	t := wanted.Route
	name := wanted.Name
	if trigger.NeedsCredentials(t) { // caches keep redirects and missing pages too
		rest.KeepPrivate(w.Header())
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		return rest.Error(http.StatusMethodNotAllowed, wire.CodeMethod, "static files support only GET and HEAD")
	}
	hold := budget.From(r.Context())
	if err := hold.Take(responseMemory); err != nil {
		return err
	}
	if err := hold.CoverDescriptor(); err != nil {
		return err
	}
	if r.ContentLength == 0 {
		rest.SetReadDeadline(w, time.Time{}) // or it would cancel a long download
	}
	files := t.GetRoute().GetFiles()
	index := strings.TrimPrefix(strings.TrimSuffix(name, "/")+"/"+trigger.IndexFile(files), "/")
	const asFile, asFolder, asPage, asFallback, asMissing = 0, 1, 2, 3, 4
	candidates := []string{asFile: name, asFolder: index, asPage: name + ".html", asFallback: files.GetFallback(), asMissing: "404.html"}
	for i, candidate := range candidates {
		otherPage := i == asPage || i == asMissing
		if otherPage && (files.GetBucket() != "" || routesPages(wanted.View, t.GetApp())) {
			continue
		}
		f, err := s.open(r.Context(), wanted.View, t, candidate)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		defer f.Close()
		if i == asFolder && !strings.HasSuffix(r.URL.Path, "/") {
			// The page's relative links need the slash. A relative target cannot name another host.
			to := url.URL{Path: "./" + path.Base(r.URL.Path) + "/", RawQuery: r.URL.RawQuery}
			w.Header().Set("Location", to.String())
			w.WriteHeader(http.StatusMovedPermanently)
			return nil
		}
		if i == asFolder || i == asPage {
			if err := allow(strings.TrimPrefix(candidate, name)); err != nil {
				return err
			}
		}
		if i == asMissing {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.Copy(w, f) // the client may have gone
			return nil
		}
		f.describe(w.Header(), t)
		if strings.Contains(r.Header.Get("Range"), ",") {
			r = r.Clone(r.Context())
			r.Header.Del("Range") // each range would cost a request to another node
		}
		s.send(w, r, f, candidate)
		return nil
	}
	return rest.NotFound("there is no such file")
}

// routesPages reports whether a route of the app names an HTML file. It may protect that page, which then
// must not be served under another path.
func routesPages(view *state.View, app string) bool {
	return slices.ContainsFunc(view.Triggers(state.AppName(app)), func(t *clusterpb.Trigger) bool { return strings.Contains(t.GetRoute().GetPath(), ".html") })
}

// describe sets the response headers. An object's own headers override the route's, but not its guard.
func (f *file) describe(h http.Header, t *clusterpb.Trigger) {
	cache := "no-cache"
	if age := t.GetRoute().GetFiles().GetMaxAgeMs(); age > 0 {
		cache = "max-age=" + strconv.FormatUint(age/1000, 10)
	}
	h.Set("Cache-Control", cache)
	for name, value := range f.headers {
		h.Set(name, value)
	}
	if trigger.NeedsCredentials(t) {
		rest.KeepPrivate(h)
	}
	if strings.HasSuffix(h.Get("Content-Type"), "/octet-stream") {
		h.Del("Content-Type") // the default of upload tools; the extension says more
	}
	h.Set("ETag", strconv.Quote(f.etag))
	h.Set("X-Content-Type-Options", "nosniff")
}

// open returns fs.ErrNotExist for anything but a visible, regular file. A withheld file thus looks like a missing one.
func (s *Server) open(ctx context.Context, view *state.View, t *clusterpb.Trigger, name string) (*file, error) {
	if hidden := strings.Contains("/"+strings.TrimPrefix(name, ".well-known/"), "/."); hidden || !fs.ValidPath(name) {
		return nil, fs.ErrNotExist
	}
	files := t.GetRoute().GetFiles()
	public := !trigger.NeedsCredentials(t)
	if in, prefix, _ := strings.Cut(files.GetBucket(), "/"); in != "" {
		source := view.Source(state.SourceKey{Kind: state.BucketSource, App: state.AppName(t.GetApp()), Name: in})
		if source == nil {
			return nil, fs.ErrNotExist
		}
		return s.openObject(ctx, bucket.Of(source), prefix, name, public, files.GetScreened())
	}
	// While an alias is split, pages of both versions ask for their assets.
	var previous *state.Version
	for _, pick := range []float64{1, 0} {
		v, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), pick)
		if err != nil {
			return nil, err
		}
		if v == previous {
			break
		}
		previous = v
		if state.IsImage(v.Config) { // it has no package
			continue
		}
		screened := public && (files.GetScreened() || v.Config.GetScreened())
		if f, err := s.openPackaged(ctx, v, files.GetDir(), name, screened); !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	return nil, fs.ErrNotExist
}

// openPackaged opens a file in a folder of a package. Links cannot lead out of the folder.
func (s *Server) openPackaged(ctx context.Context, v *state.Version, folder, name string, screened bool) (*file, error) {
	code := v.Config.GetArtifacts()[0]
	dir, release, err := s.unpack(ctx, string(v.Key.App), code.GetDigest(), state.PartDigests(code)...)
	if err != nil {
		return nil, err
	}
	defer release() // an open file survives the directory's deletion
	// The folder may be a link too, but Unpack refuses links that leave the package.
	f, err := os.OpenInRoot(path.Join(dir, folder), name)
	switch {
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.EIO):
		return nil, err
	case err != nil: // the name is at fault in one of many ways
		return nil, fs.ErrNotExist
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(cmp.Or(err, fs.ErrNotExist), f.Close())
	}
	if screened {
		if err := s.screenPackaged(ctx, v, dir, path.Join(folder, name), f); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	place := strings.Join(append([]string{folder, name, code.GetDigest()}, state.PartDigests(code)...), "\x00")
	sum, err := s.digestOf(ctx, place, f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{ReadSeekCloser: f, size: info.Size(), etag: hex.EncodeToString(sum[:16]), identity: string(sum)}, nil
}

// digestOf returns the SHA-256 sum of the file at a place in a package. It leaves the file's offset as it is.
func (s *Server) digestOf(ctx context.Context, place string, f io.ReaderAt) ([]byte, error) {
	hash := func(to io.Writer) error {
		h := sha256.New()
		if _, err := io.Copy(h, io.NewSectionReader(f, 0, math.MaxInt64)); err != nil {
			return fmt.Errorf("read a static file: %w", err)
		}
		_, err := to.Write(h.Sum(nil))
		return err
	}
	return s.digests.small(ctx, place, sha256.Size, hash)
}

func (s *Server) openObject(ctx context.Context, in bucket.Bucket, prefix, name string, public, screened bool) (*file, error) {
	o, err := s.buckets.Get(ctx, in, path.Join(prefix, name))
	if errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrBadKey) {
		return nil, fs.ErrNotExist
	} else if err != nil {
		return nil, err
	}
	content := &objectReader{size: o.GetBytes(), open: func(offset int64) io.ReadCloser {
		return s.buckets.Read(ctx, o, offset, o.GetBytes()-offset)
	}}
	f := fileOf(in, o, content)
	if public && o.GetMetadata()["publish"] != "true" {
		if err := s.screenObject(ctx, in, o, name, f.identity, screened); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func fileOf(in bucket.Bucket, o *bucket.Object, content io.ReadSeekCloser) *file {
	identity := fmt.Sprintf("%s %q %d %s", in.StoredName(), o.Key, o.Revision, o.GetEtag())
	return &file{ReadSeekCloser: content, size: o.GetBytes(), etag: o.GetEtag(), identity: identity, modified: o.Modified, headers: o.GetHeaders()}
}

// objectReader makes an object seekable. It opens a stream at the first read after a seek.
type objectReader struct {
	open         func(offset int64) io.ReadCloser
	size, offset int64
	stream       io.ReadCloser
}

func (o *objectReader) Read(p []byte) (int, error) {
	if o.stream == nil {
		o.stream = o.open(o.offset)
	}
	n, err := o.stream.Read(p)
	o.offset += int64(n)
	return n, err
}

func (o *objectReader) Seek(offset int64, whence int) (int64, error) {
	o.offset = offset + [...]int64{io.SeekStart: 0, io.SeekCurrent: o.offset, io.SeekEnd: o.size}[whence]
	return o.offset, o.Close()
}

func (o *objectReader) Close() (err error) {
	if o.stream != nil {
		err = o.stream.Close()
		o.stream = nil
	}
	return err
}
