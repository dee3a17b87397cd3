package hostcall

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// headerReply holds a reply's attributes, encoded like a URL's query. replyType is the one with its content type.
const headerReply, replyType = "X-Covey-Reply", "covey-content-type"

// Stores serves the host calls on tables and buckets over HTTP, for the holder of a token. So the SDKs
// have the same revisions, ranges and uploads outside a function as inside.
// It is safe for concurrent use. api.Config documents its fields.
type Stores struct {
	Control rest.Control
	Tables  *table.Store
	Typed   *typed.Store
	Buckets *bucket.Store
	Bodies  *rest.Bodies
}

// Routes lists the endpoints that s serves.
func (s *Stores) Routes() []rest.Route {
	const operation = "/v1/apps/{app}/stores/{store}/{source}/{operation}"
	return []rest.Route{
		// ReadStore runs the SDKs' operation get or list on a table or a bucket. The header X-Covey-Reply has the reply's
		// attributes, encoded like a query.
		{Method: "GET", Path: operation, Action: auth.Read, Handle: s.read, Out: rest.Media("application/octet-stream"), Params: "store.key options"},
		// WriteStore runs the SDKs' operation put, delete, upload or abort on a table or a bucket, and answers as a read does.
		{
			Method: "POST", Path: operation, Action: auth.Invoke, Handle: s.write,
			In: rest.Media("application/octet-stream"), Out: rest.Media("application/octet-stream"), Params: "store.key options store.type",
		},
	}
}

func (s *Stores) read(c *rest.Request) error {
	r, err := s.parse(c, frame.OpGet, frame.OpList)
	if err != nil {
		return err
	}
	return s.serve(c, r)
}

func (s *Stores) write(c *rest.Request) error {
	r, err := s.parse(c, frame.OpPut, frame.OpDelete, frame.OpUpload, frame.OpAbort)
	if err != nil {
		return err
	}
	isState := r.on.Kind == string(state.BucketSource) && s.Control.View().IsStateBucket(state.AppName(r.on.App), r.on.Name)
	if err := c.Caller.MayWriteObject(r.on, isState); err != nil {
		return err
	}
	if r.Body, err = s.Bodies.Read(c.W, c.R, nil); err != nil {
		return err
	}
	defer s.Bodies.Put(r.Body)
	return s.serve(c, r)
}

// parse returns the host call that a request stands for, if that is one of ops.
func (s *Stores) parse(c *rest.Request, ops ...string) (*request, error) {
	if s.Tables == nil {
		return nil, rest.ErrNoEvents
	}
	query := c.Query()
	call := &plugins.HostCall{}
	call.Op = c.R.PathValue("operation")
	call.ContentType = query.Get("type")
	kind := c.R.PathValue("store")
	if !slices.Contains(ops, call.Op) || !slices.Contains(operations[call.Op].kinds, kind) {
		return nil, rest.BadRequest(c.R.Method + " serves " + strings.Join(ops, ", ") + " for a table or a bucket, and only a bucket has uploads")
	}
	options, err := url.ParseQuery(query.Get("options"))
	if err != nil {
		return nil, rest.BadRequest("options: " + err.Error())
	}
	for name := range options {
		call.Attributes = append(call.Attributes, frame.Attribute{Name: name, Value: options.Get(name)})
	}
	r := newRequest(call)
	r.on = permission.Request{
		Kind: kind, App: string(rest.AppOf(c.R)), Name: c.R.PathValue("source"), Key: query.Get("key"), Action: operations[call.Op].action,
	}
	r.in = s.Control.View().Source(r.source())
	return r, nil
}

func (s *Stores) serve(c *rest.Request, r *request) error {
	rest.SetReadDeadline(c.W, time.Time{}) // its end would cancel a slow write
	server := Server{cfg: Config{Tables: s.Tables, Typed: s.Typed, Buckets: s.Buckets, MaxBody: s.Bodies.Max}}
	reply, err := server.item(events.WithCause(c.R.Context(), map[string]string{events.AttrCaller: string(c.Caller.ID)}), r)
	if err != nil {
		return restError(err)
	}
	attributes := url.Values{replyType: {reply.ContentType}}
	for _, a := range reply.Attributes {
		attributes.Set(a.Name, a.Value)
	}
	h := c.W.Header()
	h.Set(headerReply, attributes.Encode())
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(reply.Body)))
	h.Set(wire.HeaderLength, h.Get("Content-Length"))
	_, _ = c.W.Write(reply.Body) // the client detects truncation by the length
	return nil
}

// restError converts the errors that only host calls have. The router knows the others.
func restError(err error) error {
	if invalid, ok := errors.AsType[*attribute.Error](err); ok {
		return rest.BadRequest(invalid.Message)
	}
	f, ok := errors.AsType[*frame.Failure](err)
	switch {
	case !ok:
		return err
	case f.Type == frame.ErrorNotFound:
		return rest.Error(http.StatusNotFound, wire.CodeNotFound, f.Message)
	case f.Type == frame.ErrorTooLarge:
		return rest.Error(http.StatusRequestEntityTooLarge, wire.CodeTooLarge, f.Message)
	}
	return rest.BadRequest(f.Message)
}
