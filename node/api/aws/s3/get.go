package s3

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/node/client/wire"
)

// span is a byte range of an object.
type span struct{ offset, length int64 }

// parseRange parses a Range header for an object of the given size. If the header is
// missing, malformed or has several ranges, which S3 does not support, it returns the
// whole object and ok is false.
func parseRange(header string, size int64) (s span, ok bool, err error) {
	text, found := strings.CutPrefix(header, "bytes=")
	from, to, dash := strings.Cut(text, "-")
	if !found || !dash || strings.Contains(text, ",") {
		return span{0, size}, false, nil
	}
	if from == "" { // suffix range
		n, err := strconv.ParseUint(to, 10, 63)
		switch {
		case err != nil:
			return span{0, size}, false, nil
		case n == 0 || size == 0:
			return span{}, false, errRange
		}
		length := min(int64(n), size)
		return span{size - length, length}, true, nil
	}
	first, err := strconv.ParseUint(from, 10, 63)
	last := uint64(size) - 1
	if err == nil && to != "" {
		last, err = strconv.ParseUint(to, 10, 63)
	}
	switch {
	case err != nil || to != "" && last < first:
		return span{0, size}, false, nil
	case int64(first) >= size:
		return span{}, false, errRange
	}
	return span{int64(first), min(int64(last), size-1) - int64(first) + 1}, true, nil
}

// partSpan returns the byte range of one part of a multipart object, and the number of
// parts.
func partSpan(o *bucket.Object, number int) (s span, count int, err error) {
	for i, piece := range o.GetPieces() {
		if piece.GetPart() || i == 0 {
			count++
		}
		switch {
		case count < number:
			s.offset += piece.GetBytes()
		case count == number:
			s.length += piece.GetBytes()
		}
	}
	if count == 0 {
		count = 1
		s.length = o.GetBytes()
	}
	if number > count {
		return span{}, count, refuse(http.StatusRequestedRangeNotSatisfiable, "InvalidPartNumber", "The requested partnumber is not satisfiable")
	}
	return s, count, nil
}

// span returns the requested byte range.
func (c *call) span(o *bucket.Object) (s span, partial bool, err error) {
	header := c.r.Header.Get("Range")
	if !c.has("partNumber") {
		if c.r.Header.Get("If-Range") != "" && !matches(c.r.Header.Get("If-Range"), o.GetEtag()) {
			header = ""
		}
		return parseRange(header, o.GetBytes())
	}
	number, err := strconv.Atoi(c.param("partNumber"))
	inRange := 1 <= number && number <= bucket.MaxParts
	if err != nil || !inRange || header != "" {
		return span{}, false, invalidArgument("partNumber must be a number from 1 to 10000 and cannot be combined with Range")
	}
	s, count, err := partSpan(o, number)
	if strings.Contains(o.GetEtag(), "-") {
		c.w.Header().Set("X-Amz-Mp-Parts-Count", strconv.Itoa(count))
	}
	return s, true, err
}

// getObject serves GetObject and HeadObject.
func (c *call) getObject() error {
	o, err := c.cfg.Objects.Get(c.ctx(), c.at, c.key)
	if err != nil {
		return err
	}
	c.describe(o)
	if err := conditions(c.r.Header, "", o); err != nil {
		return err
	}
	part, partial, err := c.span(o)
	if err != nil {
		if toAPIError(err).status == http.StatusRequestedRangeNotSatisfiable {
			c.w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", o.GetBytes()))
		}
		return err
	}
	h := c.w.Header()
	status := http.StatusOK
	if partial {
		status = http.StatusPartialContent
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", part.offset, part.offset+part.length-1, o.GetBytes()))
	} else if o.GetChecksum() != "" && strings.EqualFold(c.r.Header.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		c.setChecksumHeaders(o)
	}
	h.Set("Content-Length", strconv.FormatInt(part.length, 10))
	h.Set(wire.HeaderLength, h.Get("Content-Length"))
	if c.r.Method == http.MethodHead {
		return c.empty(status)
	}
	return c.send(status, o, part)
}

// statusStreaming marks a response whose body is being sent.
const statusStreaming = 0

// send streams a range of an object. It reads the first bytes before writing the
// status, so an unreadable object gets a regular error response.
func (c *call) send(status int, o *bucket.Object, part span) error {
	content := c.cfg.Objects.Read(c.ctx(), o, part.offset, part.length)
	defer func() { _ = content.Close() }()
	buf := make([]byte, min(max(part.length, 1), copyBuffer))
	n, err := io.ReadAtLeast(content, buf, int(min(part.length, 1)))
	if err != nil {
		return fmt.Errorf("read object: %w", err)
	}
	c.status = statusStreaming
	c.w.WriteHeader(status)
	for left := part.length; left > 0; {
		if _, err := c.w.Write(buf[:n]); err != nil {
			c.status = status // the client disconnected
			return nil
		}
		left -= int64(n)
		if left == 0 {
			break
		}
		if n, err = io.ReadAtLeast(content, buf, 1); err != nil {
			return fmt.Errorf("read object: %w", err)
		}
	}
	c.status = status
	return nil
}

// describe sets the response headers for an object.
func (c *call) describe(o *bucket.Object) {
	h := c.w.Header()
	h.Set("Content-Type", "binary/octet-stream")
	for name, value := range o.GetHeaders() {
		h.Set(name, value)
	}
	for name, value := range o.GetMetadata() {
		// Use lower case like S3, because clients do not normalize these names.
		h[strings.ToLower(metadataPrefix)+name] = []string{value}
	}
	for _, name := range storedHeaders() {
		if value := c.param("response-" + strings.ToLower(name)); value != "" {
			h.Set(name, value)
		}
	}
	h.Set("ETag", `"`+o.GetEtag()+`"`)
	h.Set("Last-Modified", o.Modified.UTC().Format(http.TimeFormat))
	h.Set("Accept-Ranges", "bytes")
	if n := len(o.GetTags()); n > 0 {
		h.Set("X-Amz-Tagging-Count", strconv.Itoa(n))
	}
	// Objects share the API's origin, so browsers must not run them with its
	// privileges.
	h.Set("Content-Security-Policy", "sandbox")
}
