package api

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// Async takes the calls that nobody waits for; [async.Calls] is the real one.
type Async interface {
	Accept(ctx context.Context, call *dispatch.Submission) (id string, err error)
	Status(ctx context.Context, app, id string) (*async.Status, error)
	Answer(ctx context.Context, r *dispatch.Result) (io.ReadCloser, error)
	Cancel(ctx context.Context, app, id string) error
	List(ctx context.Context, app string, q async.Query) (calls []async.Status, more bool, err error)
}

// enqueue has a call stored instead of run, and returns its id.
func (in *invocation) enqueue(req *plugins.Call) (string, error) {
	call := &dispatch.Submission{Call: *req, Callback: header(in.r, wire.HeaderCallback), Dedup: header(in.r, wire.HeaderIdempotencyKey)}
	if call.Dedup == "" && (header(in.r, wire.HeaderRequestID) == in.id || header(in.r, "X-Call-Id") == in.id) {
		call.Dedup = "id:" + in.id // who sends a call again keeps its id
	}
	id, err := in.s.cfg.Async.Accept(in.r.Context(), call)
	if err != nil {
		return in.id, err
	}
	return id, nil
}

// accepted answers a call that was stored.
func (in *invocation) accepted(id string) {
	c := &call{w: in.w, r: in.r, id: id}
	h := in.w.Header()
	h.Set(wire.HeaderRequestID, id)
	h.Set("Location", "/v1/apps/"+string(in.app)+"/invocations/"+id)
	_ = c.reply(http.StatusAccepted, wire.Accepted{ID: id}) // it always encodes
	in.count(http.StatusAccepted)
}

// invokeOpenFaaSLater serves POST /async-function/NAME[.APP][/path]: 202 without a body
// once the call is stored.
func (s *Server) invokeOpenFaaSLater(w http.ResponseWriter, r *http.Request) {
	in := invocation{s: s, w: w, r: r, begin: time.Now(), id: callID(r)}
	defer in.done()
	in.openFaaSName()
	id, err := in.laterOpenFaaS()
	if err != nil {
		in.fail(outcomeOf(err), err)
		return
	}
	h := w.Header()
	h["X-Call-Id"] = []string{id}
	h["X-Start-Time"] = []string{strconv.FormatInt(in.begin.UnixNano(), 10)}
	w.WriteHeader(http.StatusAccepted)
	in.count(http.StatusAccepted)
}

func (in *invocation) laterOpenFaaS() (string, error) {
	who, err := in.admit()
	if err != nil {
		return "", err
	}
	req, err := in.read(who)
	if err != nil {
		return "", err
	}
	req.SetAttributes(HTTPAttributes(in.r, "/"+in.r.PathValue("path")))
	return in.enqueue(req)
}

// getInvocation serves GET …/invocations/{id}.
func (s *Server) getInvocation(c *call) error {
	app := appOf(c.r)
	st, err := s.cfg.Async.Status(c.r.Context(), string(app), c.r.PathValue("id"))
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, invocationToWire(app, st))
}

// getResult serves GET …/invocations/{id}/result: what the function answered, as it did.
func (s *Server) getResult(c *call) error {
	st, err := s.cfg.Async.Status(c.r.Context(), string(appOf(c.r)), c.r.PathValue("id"))
	if err != nil {
		return err
	}
	if st.Status != dispatch.StatusSucceeded {
		return refusal(http.StatusConflict, wire.CodeConflict, "there is no result: the call is "+st.Status)
	}
	body, err := s.cfg.Async.Answer(c.r.Context(), &st.Result)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	h := c.w.Header()
	if st.ContentType != "" {
		h.Set("Content-Type", st.ContentType)
	}
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.FormatInt(st.Bytes, 10))
	c.w.WriteHeader(http.StatusOK)
	_, _ = io.Copy(c.w, body) // a short answer breaks its length, which the client sees
	return nil
}

// cancelInvocation serves DELETE …/invocations/{id}.
func (s *Server) cancelInvocation(c *call) error {
	if err := s.cfg.Async.Cancel(c.r.Context(), string(appOf(c.r)), c.r.PathValue("id")); err != nil {
		return err
	}
	return c.done()
}

// cancelOpenFaaS serves DELETE /async-function/{id}. An id does not say
// which app it is of, so only calls of the default one can be cancelled here.
func (s *Server) cancelOpenFaaS(c *call) error {
	if err := s.cfg.Async.Cancel(c.r.Context(), string(state.DefaultApp), c.r.PathValue("id")); err != nil {
		return err
	}
	c.w.WriteHeader(http.StatusAccepted)
	return nil
}

// listInvocations serves GET …/invocations.
func (s *Server) listInvocations(c *call) error {
	query := c.r.URL.Query()
	q := async.Query{Function: query.Get("function"), Since: s.cfg.Clock.Now().Add(-24 * time.Hour), Most: 100}
	if text := query.Get("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > async.ListMax {
			return badRequest("limit is not a number from 1 to " + strconv.Itoa(async.ListMax))
		}
		q.Most = n
	}
	if query.Get("since") != "" {
		at, err := s.queryTime(c, "since")
		if err != nil {
			return err
		}
		q.Since = at
	}
	app := appOf(c.r)
	calls, more, err := s.cfg.Async.List(c.r.Context(), string(app), q)
	if err != nil {
		return err
	}
	out := wire.Invocations{More: more, List: wire.List[wire.Invocation]{Items: make([]wire.Invocation, len(calls))}}
	for i := range calls {
		out.Items[i] = invocationToWire(app, &calls[i])
	}
	return c.reply(http.StatusOK, out)
}

func invocationToWire(app state.AppName, s *async.Status) wire.Invocation {
	return wire.Invocation{
		ID: s.ID, App: string(app), Function: s.Function, Version: s.Version, Status: s.Status, Attempts: s.Attempts, Reason: s.Reason,
		Accepted: s.Accepted, Next: s.Next, Finished: s.Finished, Node: s.Node, Took: s.Took,
		HTTPStatus: s.HTTPStatus, ContentType: s.ContentType, Bytes: s.Bytes, Error: s.Error,
	}
}
