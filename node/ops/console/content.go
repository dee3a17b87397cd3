package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Users' data reaches a browser in three ways, and none lets it run: as escaped text within a page, as an attachment, or as
// an image whose first bytes show that it is one of a few raster formats. Its own content type is never used.

const (
	// previewBytes limits the text that a page shows, and hexBytes the binary data.
	previewBytes, hexBytes = 256 << 10, 512
	// maxImage limits the images that a page shows, in bytes.
	maxImage = 16 << 20
)

// content is the beginning of an input, a result, an item or an object.
type content struct {
	// Text is a hex dump if Binary is set. It shows Shown of Size bytes.
	Text          string
	Binary, Image bool
	Shown, Size   int64
	// Download leads to all of it.
	Download string
	Header   http.Header
}

func contentOf(data []byte, size int64, download string) content {
	c := content{Size: max(size, int64(len(data))), Download: download}
	data = data[:min(len(data), previewBytes)]
	for cut := 0; cut < utf8.UTFMax-1 && int64(len(data)) < c.Size && !utf8.Valid(data); cut++ { // the end may split a character
		data = data[:max(len(data)-1, 0)]
	}
	c.Text = string(data)
	if c.Binary = !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0; c.Binary {
		c.Image = imageType(data) != "" && c.Size <= maxImage
		data = data[:min(len(data), hexBytes)]
		c.Text = hex.Dump(data)
	}
	c.Shown = int64(len(data))
	return c
}

// ImageLink serves an Image for display.
func (c content) ImageLink() string {
	if strings.Contains(c.Download, "?") {
		return c.Download + "&as=image"
	}
	return c.Download + "?as=image"
}

// imageType returns the media type of data that cannot hold a script, or "". SVG can.
func imageType(data []byte) string {
	if found := http.DetectContentType(data); slices.Contains([]string{"image/png", "image/jpeg", "image/gif", "image/webp"}, found) {
		return found
	}
	return ""
}

var errEnough = errors.New("the preview is complete")

// previewBuffer refuses what a page would not show.
type previewBuffer struct{ data []byte }

func (b *previewBuffer) Write(p []byte) (int, error) {
	n := min(len(p), previewBytes-len(b.data))
	if b.data = append(b.data, p[:n]...); n < len(p) {
		return n, errEnough
	}
	return n, nil
}

// preview starts to fetch the beginning of what the API serves at a path.
func (r *request) preview(into *part[content], path, download string) {
	load(r, into, func(ctx context.Context) (content, error) {
		var buffer previewBuffer
		var header http.Header
		err := r.stream(ctx, path, func(h http.Header) io.Writer {
			header = h
			return &buffer
		})
		if err != nil && len(buffer.data) < previewBytes {
			return content{}, err
		}
		size, _ := strconv.ParseInt(header.Get("Content-Length"), 10, 64) // without it, the data is all there is
		c := contentOf(buffer.data, size, download)
		c.Header = header
		return c, nil
	})
}

// download returns a page that passes on what the API serves at a path, without holding it in memory.
func (r *request) download(path, name string) *page {
	return &page{send: func(w http.ResponseWriter) error {
		var out *attachment
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its end would cancel a long download
		err := r.stream(r.Context(), path, func(h http.Header) io.Writer {
			out = r.attach(w, name, h.Get("Content-Length"))
			return out
		})
		if err != nil && out != nil {
			panic(http.ErrAbortHandler) // or the browser would take a part for the whole
		}
		return err
	}}
}

// attachment is the body of a download.
type attachment struct {
	w http.ResponseWriter
	// image means that the page has asked for an image, and nothing has been written yet.
	image bool
}

// attach sets the headers of a download.
func (r *request) attach(w http.ResponseWriter, name, length string) *attachment {
	h := w.Header()
	h.Set("Content-Security-Policy", "sandbox; default-src 'none'; frame-ancestors 'none'")
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", cmp.Or(mime.FormatMediaType("attachment", map[string]string{"filename": name}), "attachment"))
	if length != "" {
		h.Set("Content-Length", length)
	}
	return &attachment{w: w, image: r.params.Get("as") == "image"}
}

func (a *attachment) Write(p []byte) (int, error) {
	if a.image && len(p) > 0 {
		a.image = false
		a.w.Header().Set("Content-Type", cmp.Or(imageType(p), "application/octet-stream"))
	}
	return a.w.Write(p)
}
