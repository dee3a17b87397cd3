package invocation

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// streamAbove is the size above which an asynchronous call's payload goes to the blob store as it arrives.
	streamAbove = 1 << 20
	// maxETag exceeds the length of any object's ETag.
	maxETag = 64
)

// steadyBody is a request's body that may take any time, as long as it never pauses for idle.
type steadyBody struct {
	w    http.ResponseWriter
	body io.Reader
	idle time.Duration
}

// Read leaves no deadline behind, because storing a piece may take long.
func (b *steadyBody) Read(p []byte) (int, error) {
	rest.SetReadDeadline(b.w, time.Now().Add(b.idle))
	n, err := b.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, rest.BodyError(err)
	}
	rest.SetReadDeadline(b.w, time.Time{})
	return n, err
}

// outputOf returns the object that a request's header names, or nil.
func outputOf(r *http.Request) (*wire.ObjectRef, error) {
	text := rest.Header(r, wire.HeaderOutput)
	if text == "" {
		return nil, nil
	}
	bucket, escaped, found := strings.Cut(text, ":")
	key, err := url.QueryUnescape(escaped)
	if !found || err != nil {
		return nil, rest.BadRequest(wire.HeaderOutput + " must be BUCKET:KEY, with the key escaped as in a URL's query")
	}
	return &wire.ObjectRef{Bucket: bucket, Key: key}, nil
}

// nameObjects gives a call its input and its output, either of which may be nil. The caller needs the same
// rights as for S3's GetObject and PutObject.
func (s *Handler) nameObjects(call *dispatch.Submission, caller auth.Principal, input, output *wire.ObjectRef) error {
	if input != nil {
		q := permission.Request{Kind: string(state.BucketSource), App: call.App, Name: input.Bucket, Key: input.Key, Action: permission.Get}
		if err := caller.May(auth.Read, q); err != nil {
			return err
		}
		if len(call.Body) > 0 || len(input.ETag) > maxETag {
			return rest.BadRequest("a call with an input must have no body, and its ETag must be that of an object")
		}
		call.From = &eventspb.ObjectName{Bucket: input.Bucket, Key: input.Key, Etag: strings.Trim(input.ETag, `"`)}
	}
	if output != nil {
		q := permission.Request{Kind: string(state.BucketSource), App: call.App, Name: output.Bucket, Key: output.Key, Action: permission.Put}
		if err := caller.MayWriteObject(q, s.Control.View().IsStateBucket(state.AppName(call.App), output.Bucket)); err != nil {
			return err
		}
		if output.ETag != "" {
			return rest.BadRequest("an output takes no ETag")
		}
		call.To = &eventspb.ObjectName{Bucket: output.Bucket, Key: output.Key}
	}
	return nil
}
