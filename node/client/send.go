package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/node/client/wire"
)

// maxProblem limits how much of an error response is read.
const maxProblem = 1 << 20

// request is one logical request, which may take several attempts.
type request struct {
	method, path string
	id           string // generated if empty
	header       http.Header
	// body returns a fresh reader for each attempt, and is nil if there is no body.
	// size is -1 if unknown.
	body func() (io.Reader, error)
	size int64
	// idempotent is set if the request is read-only or deduplicated by the server.
	idempotent bool
	// invocation lets the server decide whether to run a retry after an unknown
	// outcome.
	invocation bool
	// longPoll is set if the node may hold its response back for a while.
	longPoll bool
	// publishes is set if another server may store the request's events. That server can refuse
	// a retry without knowing whether it has stored the first attempt.
	publishes bool
	// submits is set if Config.SubmitTimeout applies.
	submits bool
	// repeated is set by do once an attempt may have run without an answer.
	repeated bool
}

// sendError reports an attempt that got no response.
type sendError struct {
	// started is set if the server may have acted on the request.
	started bool
	err     error
}

func (e *sendError) Error() string { return e.err.Error() }
func (e *sendError) Unwrap() error { return e.err }

// do sends req until it succeeds, cannot be retried, or runs out of attempts or time.
// consume reads a successful response and may be called once per attempt. Its failure
// counts as a lost response.
func (c *Client) do(ctx context.Context, req *request, consume func(*http.Response) error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if req.id == "" {
		req.id = ulid.Make().String()
	}
	_, hasDeadline := ctx.Deadline()
	limited := req.submits && c.cfg.SubmitTimeout > 0 && !hasDeadline
	if limited && req.size <= confirmAbove { // a larger body makes progress for as long as its node is not silent
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.cfg.SubmitTimeout, errSilent)
		defer cancel()
	}
	silences := 0
	all := c.endpoints()  // Discover may replace them meanwhile
	var tried []*endpoint // in this round over all endpoints
	var lost error        // first lost response; if set, the request may have run
	for attempt := 1; ; attempt++ {
		ep, routed := ctx.Value(routeKey{}).(*endpoint)
		if !routed || attempt > 1 {
			ep = c.pick(all, tried)
		}
		err := c.attempt(ctx, ep, req, lost != nil, consume)
		if err == nil {
			return nil
		}
		tried = append(tried, ep)
		if len(tried) == len(all) {
			tried = nil
		}
		answer := new(Error) // stays empty if no node has answered
		errors.As(err, &answer)
		var wait time.Duration
		again := false
		switch failure := classify(err); failure {
		case neverStarted:
			again = true
			wait = answer.RetryAfter
			// A draining node will soon close its connections, even with requests in transit.
			if answer.Code == wire.CodeDraining && len(all) > 1 {
				ep.markFailed()
				wait = 0 // Retry-After applies only to the draining node
			}
		case maybeStarted:
			if lost == nil {
				lost = err
			}
			req.repeated = true
			again = req.idempotent || req.invocation
		case retryRejected:
			return &UnknownOutcomeError{RequestID: req.id, Err: lost}
		case final:
		}
		triedAll := attempt >= len(all)
		// A node without a quorum has already waited for an election, so only others are worth trying.
		lasting := answer.Code == wire.CodeNoQuorum || untrusted(err)
		if errors.Is(err, errSilent) {
			silences++
		}
		stalled := limited && silences > 1
		if lasting && triedAll || stalled || ctx.Err() != nil {
			again = false
		}
		if !again || attempt >= c.cfg.MaxAttempts || !c.waitToRetry(ctx, attempt, wait) {
			return c.finalError(req, lost, err)
		}
	}
}

// finalError chooses the error to return after the last attempt.
func (c *Client) finalError(req *request, lost, err error) error {
	if answer, ok := errors.AsType[*Error](err); ok {
		if lost != nil && (answer.Resend != wire.ResendNo || req.publishes) {
			if !errors.Is(lost, sentinel(answer.Code)) { // do not say the same thing twice
				err = errors.Join(lost, err)
			}
			return &UnknownOutcomeError{RequestID: req.id, Err: err}
		}
		return err
	}
	if _, ok := errors.AsType[*callerError](err); ok {
		return err
	}
	if lost == nil && errors.Is(err, context.Canceled) { // that says nothing about the nodes
		return err
	}
	if lost == nil {
		return &UnreachableError{Addresses: c.Addresses(), Err: err}
	}
	return &UnknownOutcomeError{RequestID: req.id, Err: lost}
}

type failure int

const (
	// final means that a retry would get the same response.
	final failure = iota
	// neverStarted means that the request did not start.
	neverStarted
	// maybeStarted means that the request may have run.
	maybeStarted
	// retryRejected means that the server rejected a retry of a non-idempotent
	// function.
	retryRejected
)

// classify determines from an attempt's error whether the request may have run.
func classify(err error) failure {
	if sent, ok := errors.AsType[*sendError](err); ok {
		if sent.started {
			return maybeStarted
		}
		return neverStarted
	}
	answer, ok := errors.AsType[*Error](err)
	switch {
	case !ok:
		return final
	case answer.Code == wire.CodeNotIdempotent:
		return retryRejected
	case answer.Resend == wire.ResendSafe:
		return neverStarted
	case answer.Resend == wire.ResendIfIdempotent:
		return maybeStarted
	default:
		return final
	}
}

// attempt sends the request to one address, once.
func (c *Client) attempt(ctx context.Context, ep *endpoint, req *request, repeated bool, consume func(*http.Response) error) error {
	// written is set once the last byte has been written. Before that, the node lacks
	// the full body and cannot have started the function.
	var written atomic.Bool
	var withheld *withheldBody // nil unless the body waits for 100 Continue
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }, WroteRequest: func(info httptrace.WroteRequestInfo) {
		if info.Err == nil && (withheld == nil || withheld.read.Load()) {
			written.Store(true)
		}
	}}
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	hreq, err := c.build(httptrace.WithClientTrace(sending, trace), ep, req, repeated)
	if err != nil {
		return err
	}
	if hreq.Header.Get("Expect") != "" {
		withheld = &withheldBody{ReadCloser: hreq.Body}
		hreq.Body = withheld
		hreq.GetBody = nil // its copy would go unnoticed
	}
	large := hreq.ContentLength < 0 || hreq.ContentLength >= largeUpload
	overdue := time.AfterFunc(probeEvery, func() {
		if req.invocation || hreq.ContentLength >= 0 && hreq.ContentLength < largeTransfer { // an upload may fill the link, and delay the probe
			c.check(ep)
		}
	})
	limited := req.submits && c.cfg.SubmitTimeout > 0
	held := large || limited || req.invocation || req.longPoll
	slow := func() bool { return held || c.cfg.MaxConns > 0 && !connected.Load() }
	silence := c.cfg.ResponseTimeout
	if limited {
		silence = c.cfg.SubmitTimeout / 3 // the probe then takes half as long again
	}
	resp, err := ep.send(hreq, slow, silence, cancel)
	overdue.Stop()
	if err != nil {
		if ctx.Err() == nil {
			ep.markFailed()
		} else { // the node may be innocent
			c.check(ep)
		}
		cause := cmp.Or(errors.Unwrap(err), err) // without the method and URL that net/http adds
		return &sendError{started: written.Load(), err: fmt.Errorf("%s %s: %w", req.method, ep.prefix+req.path, cause)}
	}
	defer resp.Body.Close()
	ep.heard.Store(new(time.Now()))
	if !resp.Close { // a node that is shutting down sends Connection: close
		ep.markWorking()
	}
	if resp.Header.Get(wire.HeaderError) != "" || isProblem(resp) {
		return readProblem(resp, ep.prefix)
	}
	if req.invocation && resp.Header.Get(wire.HeaderRequestID) == "" {
		// A function may return any status, so only the header tells it from a proxy.
		problem := foreignProblem(resp, ep.prefix, nil)
		problem.Code = wire.CodeUnavailable // the status may be a function's after all
		return &Error{Address: ep.prefix, Problem: problem}
	}
	// A function may set any header, and Backup returns its warning.
	returnsWarning := req.method == http.MethodGet && strings.HasPrefix(req.path, "/v1/backup?")
	if !req.invocation && !returnsWarning && c.cfg.Warn != nil {
		for _, text := range resp.Header.Values(wire.HeaderWarning) {
			c.cfg.Warn(text)
		}
	}
	if err := consume(resp); err != nil {
		if _, ok := errors.AsType[*callerError](err); ok {
			return err
		}
		if _, answered := errors.AsType[*Error](err); answered && resp.StatusCode >= http.StatusMultipleChoices {
			return err // a proxy's refusal is not a lost response
		}
		return &sendError{started: true, err: fmt.Errorf("read response from %s: %w", ep.prefix, err)}
	}
	return nil
}

// withheldBody notes whether it has been read. net/http reports a request as written
// also if it has skipped the body, because the connection closed before 100 Continue.
type withheldBody struct {
	io.ReadCloser
	read atomic.Bool
}

func (b *withheldBody) Read(p []byte) (int, error) {
	b.read.Store(true)
	return b.ReadCloser.Read(p)
}

// build creates the HTTP request for one attempt. Only build sets the token, and
// redirects are not followed, so the token reaches only configured and discovered addresses.
func (c *Client) build(ctx context.Context, ep *endpoint, req *request, repeated bool) (*http.Request, error) {
	var body io.Reader
	if req.body != nil {
		r, err := req.body()
		if err != nil {
			return nil, fmt.Errorf("read request body: %w", err)
		}
		body = r
	}
	hreq, err := http.NewRequestWithContext(ctx, req.method, ep.prefix+req.path, body)
	if err != nil {
		return nil, fmt.Errorf("build request: %w", err)
	}
	if body != nil {
		hreq.ContentLength = req.size
	}
	maps.Copy(hreq.Header, req.header)
	hreq.Header.Set(wire.HeaderRequestID, req.id)
	if c.cfg.Token != "" {
		hreq.Header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	if deadline, ok := ctx.Deadline(); ok && req.invocation {
		left := max(time.Until(deadline).Milliseconds(), 1)
		hreq.Header.Set(wire.HeaderTimeout, strconv.FormatInt(left, 10))
	}
	if repeated && req.invocation {
		hreq.Header.Set(wire.HeaderResend, wire.ResendUnknown)
	}
	return hreq, nil
}

// waitToRetry sleeps before the next attempt, for at least atLeast. Exponential backoff
// starts once every address has been tried. It returns false if ctx is done or would
// expire first.
func (c *Client) waitToRetry(ctx context.Context, attempt int, atLeast time.Duration) bool {
	wait := atLeast
	if rounds := attempt / len(c.endpoints()); rounds > 0 {
		wait = max(wait, backoff(c.cfg.BackoffMin, c.cfg.BackoffMax, rounds-1))
	}
	if wait == 0 {
		return true
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < wait {
		return false
	}
	return sleep(ctx, wait)
}

// isProblem recognizes an error document even if a proxy has removed the error header.
func isProblem(resp *http.Response) bool {
	return resp.StatusCode >= 400 && resp.Header.Get("Content-Type") == "application/problem+json"
}

// readProblem converts an error response, including one generated by a proxy, to an
// *Error.
func readProblem(resp *http.Response, address string) error {
	e := &Error{Address: address}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
	if err == nil {
		err = json.Unmarshal(raw, &e.Problem)
	}
	if err != nil || e.Code == "" {
		e.Problem = foreignProblem(resp, address, raw)
	}
	if bytes.HasPrefix(raw, []byte("Client sent an HTTP request to an HTTPS server")) {
		e.Code = wire.CodeBadRequest
		e.Detail = "the node expects HTTPS; use the address https://" + address
	}
	if e.Code == wire.CodeInternal && resp.StatusCode >= http.StatusInternalServerError {
		e.Resend = wire.ResendIfIdempotent
	}
	if seconds, err := strconv.ParseFloat(resp.Header.Get("Retry-After"), 64); err == nil && seconds > 0 {
		e.RetryAfter = time.Duration(seconds * float64(time.Second))
	}
	return e
}

// foreignProblem describes a response that no node has written. It quotes a body of plain text,
// but not a proxy's HTML page.
func foreignProblem(resp *http.Response, address string, body []byte) wire.Problem {
	status := resp.StatusCode
	p := wire.Problem{Title: http.StatusText(status), Status: status, Code: wire.CodeUnavailable, Resend: wire.ResendNo}
	advice := "check the address and any proxy in between"
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		p.Code = wire.CodeDenied
	case status == http.StatusRequestEntityTooLarge:
		p.Code = wire.CodeTooLarge
		advice = "raise the proxy's limit on request bodies, such as nginx's client_max_body_size"
	case status == http.StatusRequestTimeout, status == http.StatusTooManyRequests, status >= http.StatusInternalServerError:
		p.Resend = wire.ResendIfIdempotent
	}
	p.Detail = fmt.Sprintf("%s answered %q, but not as a Covey node; %s", address, resp.Status, advice)
	if text := bytes.TrimSpace(body); len(text) > 0 && text[0] != '<' {
		p.Detail += fmt.Sprintf(" (it said %.200q)", text)
	}
	return p
}

// callerError wraps an error that a retry cannot fix, such as a failure of the caller's
// writer.
type callerError struct{ err error }

func (e *callerError) Error() string { return e.err.Error() }
func (e *callerError) Unwrap() error { return e.err }
