package lambda

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

const (
	// preludeType marks a stream that starts with a status and headers.
	preludeType = "application/vnd.awslambda.http-integration-response"
	// maxPrelude exceeds the header limit of any HTTP server.
	maxPrelude = 1 << 20
	// chunkSize is the buffer size for forwarding a stream.
	chunkSize = 32 << 10
)

// preludeEnd separates status and headers from the body.
var preludeEnd = make([]byte, 8)

// unreadGrace is how long a program may keep writing to a stream whose reader has gone.
const unreadGrace = time.Second

var errUnread = errors.New("the function kept writing to a stream whose reader had gone")

// serveStream forwards a streamed response as it arrives. The API cannot cancel a stream, so if the
// reader has gone, the rest is discarded. A program that keeps writing is restarted, if it has no other calls.
func (h *host) serveStream(c *conn, r *http.Request, call *call) bool {
	body := io.Reader(r.Body)
	if t := r.Header.Get("Content-Type"); hasPrelude(r) {
		rest, err := readPrelude(call, body)
		if err != nil {
			return h.badPrelude(c, r, call, err)
		}
		body = rest
	} else if t != "" {
		covey.SetContentType(call.ctx, t)
	}
	werr, err := copyAndDrain(call.w, body, h.setup.Concurrency <= 1)
	if errors.Is(err, errUnread) {
		h.journal.note(call.RequestID, err.Error())
		h.child.kill()
		h.complete(call, result{err: werr})
		return false
	}
	if err != nil {
		h.failTruncated(call, err)
		return false
	}
	h.complete(call, result{err: cmp.Or(trailerError(r), werr)})
	return c.respond(http.StatusAccepted, accepted)
}

func hasPrelude(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Content-Type"), preludeType)
}

// badPrelude fails a call whose prelude cannot be parsed.
func (h *host) badPrelude(c *conn, r *http.Request, call *call, err error) bool {
	if _, broken := io.Copy(io.Discard, r.Body); broken != nil {
		h.failTruncated(call, broken)
		return false
	}
	// A function that fails before its first write sends only the error trailer.
	failure := trailerError(r)
	if failure == nil {
		failure = &covey.Error{Type: "Runtime.InvalidPrelude", Message: err.Error(), Unhandled: true}
	}
	h.complete(call, result{err: failure})
	return c.respond(http.StatusAccepted, accepted)
}

// copyAndDrain copies r to w, reading to EOF even if a write fails. It returns the
// write and read errors separately. If bounded is set, it fails with errUnread after unreadGrace.
func copyAndDrain(w io.Writer, r io.Reader, bounded bool) (werr, rerr error) {
	var lastWrite time.Time
	buf := make([]byte, chunkSize)
	for {
		n, err := r.Read(buf)
		if n > 0 && werr == nil {
			_, werr = w.Write(buf[:n])
			lastWrite = time.Now()
		}
		if errors.Is(err, io.EOF) {
			return werr, nil
		}
		if err != nil {
			return werr, err
		}
		if bounded && werr != nil && time.Since(lastWrite) > unreadGrace {
			return werr, errUnread
		}
	}
}

// trailerError returns the error in the response's trailers, or nil.
func trailerError(r *http.Request) error {
	typ := r.Trailer.Get(headerErrorType)
	encoded := r.Trailer.Get(headerErrorBody)
	if typ == "" && encoded == "" {
		return nil
	}
	body, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		body = []byte(encoded)
	}
	return failureOf(typ, body)
}

// prelude holds the HTTP status and headers of a streamed response.
type prelude struct {
	Status            int                        `json:"statusCode"`
	Headers           map[string]json.RawMessage `json:"headers"`
	MultiValueHeaders map[string][]string        `json:"multiValueHeaders"`
	Cookies           []string                   `json:"cookies"`
}

// readPrelude consumes and applies the prelude, and returns the rest of the body.
func readPrelude(call *call, body io.Reader) (io.Reader, error) {
	var head []byte
	buf := make([]byte, 4<<10)
	for {
		n, err := body.Read(buf)
		// The delimiter may span two reads.
		from := max(0, len(head)-len(preludeEnd))
		head = append(head, buf[:n]...)
		if i := bytes.Index(head[from:], preludeEnd); i >= 0 {
			i += from
			var p prelude
			if err := json.Unmarshal(head[:i], &p); err != nil {
				return nil, fmt.Errorf("parse response prelude: %w", err)
			}
			p.apply(call)
			return io.MultiReader(bytes.NewReader(head[i+len(preludeEnd):]), body), nil
		}
		switch {
		case len(head) > maxPrelude:
			return nil, errors.New("the response prelude is not terminated")
		case err != nil:
			return nil, fmt.Errorf("read response prelude: %w", err)
		}
	}
}

// apply sets the call's response status and headers.
func (p *prelude) apply(call *call) {
	covey.SetStatus(call.ctx, cmp.Or(p.Status, http.StatusOK))
	set := func(name, value string) {
		if strings.EqualFold(name, "Content-Type") {
			covey.SetContentType(call.ctx, value)
			return
		}
		covey.SetAttribute(call.ctx, name, value)
	}
	for name, raw := range p.Headers {
		var text string
		var list []string
		switch {
		case json.Unmarshal(raw, &list) == nil: // null is an empty list
			for _, value := range list {
				set(name, value)
			}
		case json.Unmarshal(raw, &text) == nil:
			set(name, text)
		default: // a number keeps all its digits
			set(name, string(raw))
		}
	}
	for name, values := range p.MultiValueHeaders {
		if strings.EqualFold(name, "Set-Cookie") { // a browser would keep only the first of a joined list
			p.Cookies = append(p.Cookies, values...)
		} else if value := strings.Join(values, ", "); value != "" { // [null] decodes as [""]
			set(name, value)
		}
	}
	for _, cookie := range p.Cookies {
		set("Set-Cookie", cookie)
	}
}
