package rest

import (
	"mime"
	"net/http"
	"strings"
)

const (
	// A smaller body fits into one packet anyway, and a larger one would cost any visitor's request too much CPU time.
	minCompressed, maxCompressed = 1 << 10, 32 << 20
	// CompressorMemory covers gzip's window and tables.
	CompressorMemory = 1 << 20
)

// Compressible reports whether a response with the header h, and a body of that type and size, is worth compressing.
func Compressible(h http.Header, contentType string, size int64) bool {
	asStored := h.Get("Content-Encoding") != "" || strings.Contains(h.Get("Cache-Control"), "no-transform")
	if asStored || size < minCompressed || size > maxCompressed {
		return false
	}
	mediaType, _, _ := mime.ParseMediaType(contentType) // an invalid one is empty
	for _, suffix := range []string{"json", "xml", "javascript", "wasm", "/ttf", "/otf"} {
		if strings.HasSuffix(mediaType, suffix) {
			return true
		}
	}
	return strings.HasPrefix(mediaType, "text/")
}

// WantsGzip reports whether a request accepts gzip. A compressed response has a weak ETag, which would suit no range and no If-Match.
func WantsGzip(r *http.Request) bool {
	if r.Header.Get("Range") != "" || r.Header.Get("If-Match") != "" {
		return false
	}
	for coding := range strings.SplitSeq(strings.ToLower(r.Header.Get("Accept-Encoding")), ",") {
		if name, weight, weighted := strings.Cut(coding, ";"); strings.TrimSpace(name) == "gzip" {
			return !weighted || strings.ContainsAny(weight, "123456789")
		}
	}
	return false
}
