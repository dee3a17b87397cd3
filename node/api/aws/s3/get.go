package s3

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/bucket"
)

// span is a part of an object's content.
type span struct{ offset, length int64 }

// parseRange reads a Range header for content of a size. Without ok the whole content is
// meant: the header is absent, malformed, or names several ranges, which S3 does not do.
func parseRange(header string, size int64) (s span, ok bool, err error) {
	text, found := strings.CutPrefix(header, "bytes=")
	from, to, dash := strings.Cut(text, "-")
	if !found || !dash || strings.Contains(text, ",") {
		return span{0, size}, false, nil
	}
	if from == "" { // the last bytes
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

// partSpan returns where a part of a multipart upload lies, and how many there are.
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
		count, s.length = 1, o.GetBytes()
	}
	if number > count {
		return span{}, count, refuse(http.StatusRequestedRangeNotSatisfiable, "InvalidPartNumber", "The requested partnumber is not satisfiable")
	}
	return s, count, nil
}

// span finds out which part of an object a request wants.
func (c *call) span(o *bucket.Object) (s span, partial bool, err error) {
	header := c.r.Header.Get("Range")
	if !c.has("partNumber") {
		if c.r.Header.Get("If-Range") != "" && !matches(c.r.Header.Get("If-Range"), o.GetEtag()) {
			header = ""
		}
		return parseRange(header, o.GetBytes())
	}
	number, err := strconv.Atoi(c.param("partNumber"))
	if err != nil || number < 1 || number > bucket.MaxParts || header != "" {
		return span{}, false, invalidArgument("partNumber must be a number from 1 to 10000, and goes without Range")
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
		if refusalOf(err).status == http.StatusRequestedRangeNotSatisfiable {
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
		h.Set(checksumPrefix+o.GetChecksumAlgorithm(), o.GetChecksum())
		h.Set("X-Amz-Checksum-Type", "FULL_OBJECT")
	}
	h.Set("Content-Length", strconv.FormatInt(part.length, 10))
	if c.r.Method == http.MethodHead {
		return c.empty(status)
	}
	return c.send(status, o, part)
}

// statusBegun marks an answer whose content is on its way.
const statusBegun = 0

// send sends content. It reads the first bytes before the status, so that content that
// cannot be read at all is a plain error.
func (c *call) send(status int, o *bucket.Object, part span) error {
	content := c.cfg.Objects.Read(c.ctx(), o, part.offset, part.length)
	defer func() { _ = content.Close() }()
	buf := make([]byte, 256<<10)
	n, err := io.ReadAtLeast(content, buf, int(min(part.length, 1)))
	if err != nil {
		return fmt.Errorf("read object: %w", err)
	}
	c.status = statusBegun
	c.w.WriteHeader(status)
	for left := part.length; left > 0; {
		if _, err := c.w.Write(buf[:n]); err != nil {
			c.status = status // the client left
			return nil
		}
		if left -= int64(n); left == 0 {
			break
		}
		if n, err = io.ReadAtLeast(content, buf, 1); err != nil {
			return fmt.Errorf("read object: %w", err)
		}
	}
	c.status = status
	return nil
}

// describe sets the headers that tell of an object.
func (c *call) describe(o *bucket.Object) {
	h := c.w.Header()
	h.Set("Content-Type", "binary/octet-stream")
	for name, value := range o.GetHeaders() {
		h.Set(name, value)
	}
	for name, value := range o.GetMetadata() {
		// As S3 sends them: clients take the names as they come.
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
	// Objects come from the address of the API. What a browser shows of them must not
	// act in its name.
	h.Set("Content-Security-Policy", "sandbox")
}
