package management

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/httpserver"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// Telemetry serves logs, usage, live traffic and the records of invocations.
// It is safe for concurrent use. Package api documents and sets its fields.
type Telemetry struct {
	Operations Operations
	Drain      *httpserver.Drain
	Logger     zerolog.Logger
}

// Routes lists the endpoints that s serves.
func (s *Telemetry) Routes() []rest.Route {
	const function = "/v1/apps/{app}/functions/{name}"
	return []rest.Route{
		{Method: "GET", Path: "/v1/apps/{app}/logs", Action: auth.Read, Handle: s.logs},
		{Method: "GET", Path: function + "/logs", Action: auth.Read, Handle: s.logs},
		{Method: "GET", Path: "/v1/usage", Action: auth.Read, On: rest.OnVisible, Handle: s.usage},
		{Method: "GET", Path: "/v1/top", Action: auth.Read, On: rest.OnCluster, Handle: s.top},
		{Method: "GET", Path: "/v1/explain/{request}", Action: auth.Read, On: rest.OnVisible, Handle: s.explain},
	}
}

// signOfLife is how often a followed log sends an empty line when nothing was
// logged, so that a client that is gone is noticed and proxies stay awake.
const signOfLife = 15 * time.Second

// logs serves GET …/logs as lines of JSON, with ?follow=true until the client
// leaves or the node drains.
func (s *Telemetry) logs(c *rest.Request) error {
	query, err := s.logQuery(c)
	if err != nil {
		return err
	}
	rest.SetReadDeadline(c.W, time.Time{})
	ctx, cancel := context.WithCancel(c.R.Context())
	defer cancel()
	if query.Follow {
		defer s.Drain.Notify(cancel)()
	}
	out := &lineWriter{w: c.W, flush: query.Follow}
	if query.Follow {
		out.start() // the client learns that it is heard before the first line
		defer out.keepAlive(ctx, cancel)()
	}
	for line, err := range s.Operations.Logs(ctx, query) {
		if err != nil {
			if !out.started() && ctx.Err() == nil {
				return err
			}
			if ctx.Err() == nil {
				s.Logger.Warn().Err(err).Str("invocation", c.ID).Msg("log stream broke off")
				panic(http.ErrAbortHandler) // so that the client does not take it for whole
			}
			break
		}
		if err := out.write(line); err != nil {
			break // the client left
		}
	}
	if !out.started() {
		out.start()
	}
	return nil
}

// logQuery reads the query of a log request. A function that does not exist is an
// error here, because following it would wait for ever.
func (s *Telemetry) logQuery(c *rest.Request) (wire.LogQuery, error) {
	values := c.R.URL.Query()
	query := wire.LogQuery{App: string(rest.AppOf(c.R)), Function: c.R.PathValue("name"), RequestID: values.Get("request")}
	switch values.Get("follow") {
	case "", "false":
	case "true":
		query.Follow = true
	default:
		return query, rest.BadRequest("follow is neither true nor false")
	}
	if text := values.Get("tail"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return query, rest.BadRequest("tail is not a number of lines")
		}
		query.Tail = n
	}
	since, err := c.QueryTime("since")
	if err != nil {
		return query, err
	}
	query.Since = since
	if query.Function != "" {
		if _, err := findFunction(c); err != nil {
			return query, err
		}
	}
	return query, nil
}

// usage serves GET /v1/usage. A caller who is confined to an app gets that app.
func (s *Telemetry) usage(c *rest.Request) error {
	values := c.R.URL.Query()
	query := wire.UsageQuery{App: values.Get("app"), Function: values.Get("function")}
	if c.Caller.App != "" && query.App == "" {
		query.App = string(c.Caller.App)
	}
	if !c.Caller.Sees(state.AppName(query.App)) {
		return auth.ErrDenied
	}
	var err error
	if query.Since, err = c.QueryTime("since"); err != nil {
		return err
	}
	if query.Until, err = c.QueryTime("until"); err != nil {
		return err
	}
	report, err := s.Operations.Usage(c.R.Context(), query)
	if err != nil {
		return err
	}
	if report.Rows == nil {
		report.Rows = []wire.UsageRow{}
	}
	return c.Reply(http.StatusOK, report)
}

// The bounds of the interval of GET /v1/top: each report asks all nodes, and a
// client shall notice within a minute that a node is gone.
const (
	minTopInterval = 100 * time.Millisecond
	maxTopInterval = time.Minute
)

// top serves GET /v1/top as lines of JSON, one at the end of each interval, until
// the client leaves or the node drains.
func (s *Telemetry) top(c *rest.Request) error {
	query, err := topQuery(c)
	if err != nil {
		return err
	}
	rest.SetReadDeadline(c.W, time.Time{})
	ctx, cancel := context.WithCancel(c.R.Context())
	defer cancel()
	defer s.Drain.Notify(cancel)()
	out := &lineWriter{w: c.W, flush: true}
	out.start()
	defer out.keepAlive(ctx, cancel)()
	for report := range s.Operations.Top(ctx, query) {
		if err := out.write(report); err != nil {
			break // the client left
		}
	}
	return nil
}

func topQuery(c *rest.Request) (wire.TopQuery, error) {
	values := c.R.URL.Query()
	query := wire.TopQuery{Interval: time.Second}
	if text := values.Get("interval"); text != "" {
		d, err := time.ParseDuration(text)
		if err != nil || d < minTopInterval || d > maxTopInterval {
			return query, rest.BadRequest("interval is no duration from 100ms to 1m")
		}
		query.Interval = d
	}
	if text := values.Get("count"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return query, rest.BadRequest("count is not a number of reports")
		}
		query.Count = n
	}
	return query, nil
}

// explain serves GET /v1/explain/{request}. A record of another app is as good
// as none to a caller who is confined.
func (s *Telemetry) explain(c *rest.Request) error {
	record, err := s.Operations.Explain(c.R.Context(), c.R.PathValue("request"))
	if errors.Is(err, plugins.ErrNotFound) || err == nil && !c.Caller.Sees(state.AppName(record.App)) {
		return rest.NotFound("no live node remembers this request")
	}
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, record)
}

// lineWriter writes NDJSON, and signs of life between. Safe for concurrent use.
type lineWriter struct {
	w     http.ResponseWriter
	flush bool

	mu   sync.Mutex
	open bool      // guarded by mu; the header was sent
	last time.Time // guarded by mu; when something was written
}

// started reports whether an error can still be answered as one.
func (l *lineWriter) started() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// start sends the header.
func (l *lineWriter) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.startLocked()
	l.flushLocked()
}

func (l *lineWriter) startLocked() {
	if l.open {
		return
	}
	l.open = true
	l.last = time.Now()
	h := l.w.Header()
	h.Set("Content-Type", "application/x-ndjson")
	h.Set("Cache-Control", "no-store")
	l.w.WriteHeader(http.StatusOK)
}

func (l *lineWriter) flushLocked() {
	if f, ok := l.w.(http.Flusher); ok && l.flush {
		f.Flush()
	}
}

// write sends one line.
func (l *lineWriter) write(line any) error {
	raw, err := rest.EncodeLine(line)
	if err != nil {
		return fmt.Errorf("encode line: %w", err)
	}
	return l.send(raw)
}

// send writes bytes that end a line, and sends them at once when following.
func (l *lineWriter) send(raw []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.startLocked()
	l.last = time.Now()
	if _, err := l.w.Write(raw); err != nil {
		return fmt.Errorf("write line: %w", err)
	}
	l.flushLocked()
	return nil
}

// keepAlive sends signs of life until the returned function is called, which
// waits for the sender to end. A failing one ends the stream through cancel.
func (l *lineWriter) keepAlive(ctx context.Context, cancel context.CancelFunc) (stop func()) {
	var wg sync.WaitGroup
	wg.Go(func() { // ends with ctx
		tick := time.NewTicker(signOfLife)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if l.send([]byte("\n")) != nil {
				cancel()
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}
