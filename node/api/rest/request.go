package rest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/httptext"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Control reads and writes the control state.
type Control interface {
	// View returns the newest state applied on this node, without blocking.
	View() *state.View
	// Consistent returns a state at least as new as any write that was
	// acknowledged anywhere before the call; it needs a quorum.
	Consistent(ctx context.Context) (*state.View, error)
	// Propose commits a command through the leader.
	Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error)
}

// Request is an authenticated and authorized request, with its response writer.
type Request struct {
	W http.ResponseWriter
	R *http.Request
	// ID is the request id; see [RequestID].
	ID     string
	Caller auth.Principal

	router *Router
	detail string // see AuditDetail
	// writes is set if the route may change the cluster's state. before is the state's index when
	// the request began, and written that of the request's last command.
	writes          bool
	before, written state.Index
	// See Confirm and ConfirmAll.
	confirmed   []string
	confirmsAll bool
}

const (
	// MaxDocument bounds the JSON body of a management request.
	MaxDocument = 1 << 20
	// objectCost and elementCost estimate the decoded size of JSON values, which can be
	// many times that of their text.
	objectCost, elementCost = 256, 48
)

// Decode reads a JSON body into out. It rejects unknown fields, duplicate keys and
// trailing data, so that typos do not go unnoticed. An empty body leaves out unchanged.
func (c *Request) Decode(out any) error { return c.DecodeUpTo(out, MaxDocument) }

// WithBody returns a handler that decodes the request's body, and passes it to handle.
func WithBody[In any](handle func(*Request, In) error) func(*Request) error {
	return func(c *Request) error {
		var in In
		if err := c.Decode(&in); err != nil {
			return err
		}
		return handle(c, in)
	}
}

// DecodeUpTo is [Request.Decode] with another size limit, in bytes.
func (c *Request) DecodeUpTo(out any, limit int64) error {
	raw, err := ReadAll(c.W, c.R, limit)
	if err != nil {
		return BodyError(err)
	}
	SetReadDeadline(c.W, time.Time{})
	if raw, err = Text(c.R.Context(), raw); err != nil {
		return err
	}
	if len(bytes.TrimSpace(raw)) == 0 {
		return nil
	}
	if err := ReserveJSON(c.R.Context(), raw); err != nil {
		return err
	}
	return c.Unmarshal(raw, out)
}

// Text returns a body that the node parses as UTF-8. With curl, it is often a file as an editor has saved it.
func Text(ctx context.Context, body []byte) ([]byte, error) {
	if textfile.IsPlain(body) {
		return body, nil
	}
	const decodingCost = 6 // UTF-16 grows by half, and each of the two steps has a growing buffer
	if err := budget.From(ctx).Take(decodingCost * int64(len(body))); err != nil {
		return nil, err
	}
	text, err := textfile.Decode(body)
	if err != nil {
		return nil, BadRequest("read the body: " + err.Error())
	}
	return text, nil
}

// ReserveJSON reserves the memory for decoding a JSON document.
func ReserveJSON(ctx context.Context, text []byte) error {
	return budget.From(ctx).Take(int64(objectCost*bytes.Count(text, []byte("{")) + elementCost*bytes.Count(text, []byte(","))))
}

// Reply sends body as JSON.
func (c *Request) Reply(status int, body any) error {
	raw, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	if err := budget.From(c.R.Context()).Cover(2 * int64(len(raw))); err != nil {
		return Dropped(err)
	}
	c.awaitWrites()
	h := c.W.Header()
	h.Set("Content-Type", "application/json")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Length", strconv.Itoa(len(raw)))
	c.W.WriteHeader(status)
	_, _ = c.W.Write(raw) // fails only if the client disconnected
	return nil
}

// NoContent responds with 204.
func (c *Request) NoContent() error {
	c.awaitWrites()
	c.W.WriteHeader(http.StatusNoContent)
	return nil
}

// awaitWrites holds back the response to a write until the client can see the write through any
// node. Some handlers write without [Request.Propose], so it also goes by this node's state.
func (c *Request) awaitWrites() {
	if !c.writes {
		return
	}
	auth.Track(c.R.Context(), auth.Principal{}) // a token that deletes itself still gets the response
	index := c.written
	if now := c.router.Control.View().Index(); now != c.before {
		index = max(index, now)
	}
	if index == 0 {
		return
	}
	if behind := c.router.AwaitApplied(c.R.Context(), index); len(behind) > 0 {
		c.W.Header().Add(wire.HeaderWarning, fmt.Sprintf("the change is committed, but has not reached %.200s yet; "+
			"requests there may not see it, so run `covey doctor` if this lasts", strings.Join(behind, ", ")))
	}
}

// View returns this node's latest state. With ?consistent=true, that includes every write that
// was acknowledged before the request.
func (c *Request) View() *state.View {
	view := c.router.Control.View()
	c.W.Header().Set(wire.HeaderIndex, strconv.FormatUint(uint64(view.Index()), 10))
	return view
}

// Commit proposes a command, and responds with 204.
func (c *Request) Commit(cmd *clusterpb.Command) error {
	if _, err := c.Propose(cmd); err != nil {
		return err
	}
	return c.NoContent()
}

// Propose commits a command. The command's id combines the request id with a hash of
// its content. A retry therefore gets the original result, while different commands
// under one request id all apply. A command with [deploy.Risks] needs the client's confirmation,
// and one that would delete an instance's database file is refused.
func (c *Request) Propose(cmd *clusterpb.Command) (*clusterpb.Result, error) {
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(cmd)
	if err != nil {
		return nil, BadRequest("a name or a value cannot be stored: " + err.Error())
	}
	cmd.Id = fmt.Sprintf("%.47s/%.8x", c.ID, sha256.Sum256(append(content, c.ID...))) // at most 64 bytes
	if err := c.checkLosses(cmd); err != nil {
		return nil, err
	}
	judged, err := c.checkRisks(cmd)
	if err != nil {
		return nil, err
	}
	result, err := c.router.Control.Propose(c.R.Context(), cmd)
	if err != nil {
		return nil, err
	}
	if err := state.Refused(result); err != nil {
		return nil, err
	}
	c.written = state.Index(result.GetIndex())
	c.reportRace(judged, c.written)
	c.W.Header().Set(wire.HeaderIndex, strconv.FormatUint(result.GetIndex(), 10))
	return result, nil
}

// UntilDrain returns a context for long polling, which is also canceled when the node
// drains.
func (c *Request) UntilDrain() (context.Context, context.CancelFunc) {
	SetReadDeadline(c.W, time.Time{})
	ctx, cancel := context.WithCancel(c.R.Context())
	stop := c.router.Drain.Notify(cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// ExpectedRevision returns the revision in If-Match, or 0 for an unconditional write.
func ExpectedRevision(c *Request) (uint64, error) {
	tag := Header(c.R, "If-Match")
	if tag == "" || tag == "*" {
		return 0, nil
	}
	n, err := strconv.ParseUint(strings.Trim(tag, `"`), 10, 64)
	if err != nil || n == 0 {
		return 0, BadRequest("If-Match must be an ETag returned by this API")
	}
	return n, nil
}

// RevisionTag formats a revision as an ETag.
func RevisionTag(revision uint64) string { return strconv.Quote(strconv.FormatUint(revision, 10)) }

// AppOf returns the app in the request's path, or the default app.
func AppOf(r *http.Request) state.AppName {
	if app := r.PathValue("app"); app != "" {
		return state.AppName(app)
	}
	return state.DefaultApp
}

// RequestID returns the caller's request id if it is valid, and a new one otherwise. An
// invalid id is not an error, because a proxy may have added it.
func RequestID(r *http.Request) string {
	if id := Header(r, wire.HeaderRequestID); id != "" && wire.ValidRequestID(id) {
		return id
	}
	return NewID()
}

// NewID returns a ULID. An id grants no access, so it must be unique but need not be
// unpredictable.
func NewID() string {
	var id ulid.ULID
	_ = id.SetTime(uint64(time.Now().UnixMilli())) // fails in the year 10889
	hi := rand.Uint64()
	lo := rand.Uint64()
	for i := range 8 {
		id[6+i] = byte(hi >> (8 * i))
	}
	id[14] = byte(lo)
	id[15] = byte(lo >> 8)
	var text [ulid.EncodedSize]byte
	_ = id.MarshalTextTo(text[:]) // fails for a short buffer only
	return string(text[:])
}

// Header returns the first value of a header. Unlike http.Header.Get, it skips
// canonicalizing the name.
func Header(r *http.Request, canonical string) string {
	if v := r.Header[canonical]; len(v) > 0 {
		return v[0]
	}
	return ""
}

// SourceKey returns the source in the request's path.
func SourceKey(c *Request) state.SourceKey {
	return state.SourceKey{Kind: state.SourceKind(c.R.PathValue("kind")), App: AppOf(c.R), Name: c.R.PathValue("source")}
}

// NoSource returns the 404 error for a source that does not exist.
func NoSource(key state.SourceKey) error {
	return NotFound("there is no " + string(key.Kind) + " " + string(key.App) + "/" + key.Name)
}

// Unbuffered asks nginx to pass a streamed response on as it arrives, unless its header says otherwise.
func Unbuffered(h http.Header) {
	if h["X-Accel-Buffering"] == nil {
		h.Set("X-Accel-Buffering", "no")
	}
}

// Attributes returns the attributes that a request's sender has put in its headers, or nil.
func Attributes(r *http.Request) (all map[string]string) {
	for name, values := range r.Header {
		if attribute, ok := strings.CutPrefix(name, wire.HeaderAttributePrefix); ok && len(values) > 0 {
			if all == nil {
				all = map[string]string{}
			}
			all[strings.ToLower(attribute)] = httptext.UTF8(strings.Join(values, ", "))
		}
	}
	return all
}
