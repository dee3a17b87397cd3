package async

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// payloadLimit is the largest payload that a function takes, with the reason. Its zero value leaves only the quota.
type payloadLimit struct {
	bytes  int64
	reason string
}

// lower returns the stricter of two limits.
func (l payloadLimit) lower(other payloadLimit) payloadLimit {
	if l.bytes == 0 || other.bytes != 0 && other.bytes < l.bytes {
		return other
	}
	return l
}

// check returns an error if a payload of at least size bytes exceeds the limit.
func (l payloadLimit) check(size int64) error {
	if l.bytes == 0 || size <= l.bytes {
		return nil
	}
	return errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf("the payload is larger than %d bytes, %s", l.bytes, l.reason))
}

// MaxPayload returns the largest payload of a version's asynchronous calls in bytes, or 0 if only the quota limits it.
func (c *Calls) MaxPayload(v *state.Version) int64 { return c.limitOf(v).bytes }

func (c *Calls) limitOf(v *state.Version) payloadLimit {
	const remedy = "; pass the name of an object instead, or raise the nodes' --max-body"
	rule := c.cfg.Rules(events.Name(events.KindAsync, string(v.Key.App), string(v.Name())))
	var limit payloadLimit
	switch runtime := v.Config.GetRuntime(); {
	case v.Config.GetDurable():
		limit = payloadLimit{c.cfg.MaxBody, "which is the limit for a durable function" + remedy}
	case rule != nil && rule.Check != nil:
		limit = payloadLimit{c.cfg.MaxBody, "which is the limit for a function with a schema" + remedy}
	case !runtimeinfo.Of(runtime).LargePayloads:
		able := runtimeinfo.Names(func(t runtimeinfo.Traits) bool { return t.LargePayloads })
		limit = payloadLimit{c.cfg.MaxBody, fmt.Sprintf("which is the limit for the runtime %s; use %s, or raise the nodes' --max-body", runtime, runtimeinfo.Either(able))}
	}
	if app := c.cfg.View().App(v.Key.App); app != nil {
		reason := fmt.Sprintf("which is the limit of app %s; raise it with `covey app limits %[1]s --max-payload SIZE`", v.Key.App)
		limit = limit.lower(payloadLimit{int64(app.Limits.GetBodyBytes()), reason})
	}
	return limit
}

// admitStream refuses a streamed payload before its first byte if that is possible, and makes the stream fail at the
// function's limit. If this node needs the payload itself, admitStream reads it into the call's Body. rule may be nil.
func (c *Calls) admitStream(ctx context.Context, call *dispatch.Submission, rule *dispatch.Rule, durable bool) error {
	qualifier := call.Qualifier
	needsBody := durable
	if rule != nil {
		qualifier = cmp.Or(qualifier, rule.Qualifier)
		needsBody = durable || rule.Check != nil
	}
	var limit payloadLimit
	for _, pick := range []float64{0, 1} { // both versions of a split alias
		v, err := c.cfg.View().Resolve(state.AppName(call.App), state.FunctionName(call.Function), qualifier, pick)
		if err != nil {
			return fmt.Errorf("find the version of %s/%s: %w", call.App, call.Function, err)
		}
		limit = limit.lower(c.limitOf(v))
	}
	if needsBody {
		limit = limit.lower(payloadLimit{c.cfg.MaxBody, "which is the nodes' --max-body"})
	}
	if err := limit.check(call.Size); err != nil {
		return err
	}
	if call.Size > 0 {
		if err := c.cfg.Fits(ctx, call.App, uint64(call.Size)); err != nil {
			return err
		}
	}
	call.Stream = &limitedReader{r: call.Stream, limit: limit}
	if !needsBody {
		return nil
	}
	body, err := budget.ReadAll(ctx, call.Stream)
	call.Body = body
	call.Stream = nil
	return err
}

// limitedReader fails once a stream exceeds a limit.
type limitedReader struct {
	r     io.Reader
	limit payloadLimit
	n     int64
}

func (l *limitedReader) Read(p []byte) (int, error) {
	n, err := l.r.Read(p)
	l.n += int64(n)
	if tooLarge := l.limit.check(l.n); tooLarge != nil {
		return 0, tooLarge
	}
	return n, err
}

// storeStream makes all of r the payload of m. ctx must have an [events.Write].
func (c *Calls) storeStream(ctx context.Context, m *eventspb.Message, r io.Reader) error {
	sum := sha256.New()
	data, err := c.cfg.Objects.WriteData(ctx, io.TeeReader(r, sum))
	if err != nil {
		return err
	}
	pieces := data.GetPieces()
	if len(pieces) == 0 {
		m.Body = data.GetBody()
		return nil
	}
	m.BlobBytes = data.GetBytes()
	if len(pieces) == 1 && data.GetBytes() <= c.cfg.MaxBody { // every runtime can take this, because it needs no file
		m.Blob = bucket.Digests(pieces)[0]
		return nil
	}
	m.Pieces = pieces
	m.Sha256 = sum.Sum(nil)
	return nil
}

// bindObjects ties a call's input and output to the buckets that have their names now.
func (c *Calls) bindObjects(ctx context.Context, call *dispatch.Submission) error {
	for _, name := range []*eventspb.ObjectName{call.From, call.To} {
		if name == nil {
			continue
		}
		key := state.SourceKey{Kind: state.BucketSource, App: state.AppName(call.App), Name: name.GetBucket()}
		source := c.cfg.View().Source(key)
		if source == nil { // it may just have been created through another node
			view, err := c.cfg.Fresh(ctx)
			if err != nil {
				return fmt.Errorf("find bucket %.80q: %w", name.GetBucket(), err)
			}
			source = view.Source(key)
		}
		if source == nil {
			return errdefs.New(errdefs.ErrNotFound, fmt.Sprintf("app %s has no bucket %.80q", call.App, name.GetBucket()))
		}
		name.Incarnation = source.GetIncarnation()
	}
	return nil
}

// checkKeys returns an error if one of the names, which may be nil, is that of an object that cannot exist.
func checkKeys(names ...*eventspb.ObjectName) error {
	for _, name := range names {
		if name == nil {
			continue
		}
		if err := bucket.CheckKey(name.GetKey()); err != nil {
			return fmt.Errorf("name an object in bucket %s: %w", name.GetBucket(), err)
		}
	}
	return nil
}
