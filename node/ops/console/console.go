// Package console serves the web console: HTML from Go templates, which htmx refreshes.
//
// The console is a client of the API, and calls it with the token of the person who signed in.
// It therefore has exactly that token's rights. See docs/adr/0037-console.md.
package console

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/client"
)

// Prefix starts every path. Browsers send a cookie to all ports of a host, so only the cookie's
// path keeps it from the functions behind the API port.
const Prefix = "/console/"

const (
	// maxActive limits the pages that are being built at a time.
	maxActive = 16
	// partTimeout limits the wait for a page's data. What is late appears as missing.
	partTimeout = 4 * time.Second
	maxForm     = 256 << 10
)

//go:embed templates static
var files embed.FS

// Config holds the dependencies of a Console. All are required.
type Config struct {
	API http.Handler
	// APIPort is the port on which this node serves routes.
	APIPort string
	// Check returns why a token is not accepted, or nil.
	Check  func(token string) error
	Now    func() time.Time
	Logger zerolog.Logger
}

// Console is an [http.Handler]. It is safe for concurrent use.
type Console struct {
	cfg             Config
	handler         http.Handler
	links, sessions secrets
	active, calls   chan struct{} // semaphores; slow test calls must delay no page
	templates       func() map[string]*template.Template
}

// New returns a console without sessions.
func New(cfg Config) *Console {
	c := &Console{cfg: cfg, active: make(chan struct{}, maxActive), calls: make(chan struct{}, maxActive), templates: sync.OnceValue(parseTemplates)}
	mux := http.NewServeMux()
	for pattern, page := range map[string]func(*request) (*page, error){
		"GET {$}": overview, "GET functions": functions, "GET functions/{app}/{name}": function, "POST functions/{app}/{name}/call": testCall,
		"GET invocations/{id}": invocation, "GET queues": queues, "GET queues/{app}/{kind}/{name}": deadLetters,
		"GET executions/{app}/{name}": executions, "GET executions/{app}/{name}/{execution}": execution,
		"GET tables": tables, "GET tables/{app}/{name}": table, "GET buckets": buckets, "GET buckets/{app}/{name}": bucket,
		"GET domains": domains, "GET secrets": secretNames,
		"GET releases": releases, "GET nodes": nodes, "GET activity": activity, "GET usage": usage, "GET actions/{action}": confirm, "POST actions/{action}": confirm,
	} {
		mux.Handle(strings.Replace(pattern, " ", " "+Prefix, 1), c.signedIn(page))
	}
	mux.HandleFunc("GET "+Prefix+"signin", c.signIn)
	mux.HandleFunc("POST "+Prefix+"signin", c.signIn)
	mux.HandleFunc("POST "+Prefix+"signout", c.signOut)
	static, _ := fs.Sub(files, "static") // the name is valid
	mux.Handle("GET "+Prefix+"static/", http.StripPrefix(Prefix+"static", http.FileServerFS(static)))
	mux.Handle("GET /{$}", http.RedirectHandler(Prefix, http.StatusSeeOther))
	c.handler = http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(mux, maxForm))
	return c
}

// ServeHTTP implements [http.Handler].
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	if r.Method == http.MethodPost { // the check allows requests that name no origin, and forms always do
		if r.Header.Get("Origin") == "" {
			http.Error(w, "the request has no Origin header", http.StatusForbidden)
			return
		}
	}
	c.handler.ServeHTTP(w, r)
}

// page is what a template gets.
type page struct {
	template string
	// location, if set, is where to send the browser instead.
	location string
	status   int

	// Title is the page's answer. Tone is "bad", "warn" or empty.
	Title, Tone string
	// Section is the current entry of the menu.
	Section string
	// Command shows the same on the command line.
	Command  string
	Data     any
	URL      string
	Now      time.Time
	SignedIn bool
}

// request is a request of a person who has signed in.
type request struct {
	*http.Request
	api     *client.Client
	apiPort string
	now     time.Time

	loading sync.WaitGroup
}

func (c *Console) signedIn(build func(*request) (*page, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := c.tokenOf(r)
		if token == "" && r.Header.Get("HX-Request") != "" {
			w.Header().Set("HX-Redirect", Prefix+"signin")
			return
		} else if token == "" {
			http.Redirect(w, r, Prefix+"signin", http.StatusSeeOther)
			return
		}
		// Someone who has signed in does not share the strangers' memory or connections.
		hold := budget.From(r.Context())
		err := hold.Assign(budget.App, "")
		if err == nil && r.ContentLength != 0 {
			err = hold.Take(8 * maxForm)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = r.ParseForm() // before the request takes a slot; a bad form has no values
		slots := c.active
		if strings.HasSuffix(r.Pattern, "/call") {
			slots = c.calls
		}
		select {
		case slots <- struct{}{}:
		case <-r.Context().Done():
			return
		}
		p, err := func() (*page, error) {
			defer func() { <-slots }()
			api, err := newClient(c.cfg.API, r, token)
			if err != nil {
				return nil, err
			}
			return build(&request{Request: r, api: api, apiPort: c.cfg.APIPort, now: c.cfg.Now()})
		}()
		if err != nil {
			p = &page{template: "error", status: statusOf(err), Title: http.StatusText(statusOf(err)), Tone: "bad", Data: err}
		}
		if p.location != "" {
			http.Redirect(w, r, p.location, http.StatusSeeOther)
			return
		}
		p.SignedIn = true
		c.render(w, r, p)
	})
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Status
	} else if errors.Is(err, client.ErrInvalid) {
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

func (c *Console) render(w http.ResponseWriter, r *http.Request, p *page) {
	p.URL = r.URL.RequestURI()
	p.Now = c.cfg.Now()
	var text bytes.Buffer
	if err := c.templates()[p.template].ExecuteTemplate(&text, "layout.html", p); err != nil {
		c.cfg.Logger.Error().Err(err).Str("page", p.template).Msg("cannot render a page of the console")
		http.Error(w, "this page failed; see the node's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(max(p.status, http.StatusOK))
	_, _ = w.Write(text.Bytes()) // the browser may have left
}

func parseTemplates() map[string]*template.Template {
	all := map[string]*template.Template{}
	shared := template.Must(template.New("").Funcs(formats()).ParseFS(files, "templates/layout.html", "templates/parts.html"))
	pages, _ := fs.Glob(files, "templates/pages/*.html") // the pattern is valid
	for _, file := range pages {
		all[strings.TrimSuffix(path.Base(file), ".html")] = template.Must(template.Must(shared.Clone()).ParseFS(files, file))
	}
	return all
}

// part is data that a page can do without.
type part[T any] struct {
	V   T
	Err error
}

// Denied reports whether the token may not see the part.
func (p part[T]) Denied() bool { return errors.Is(p.Err, client.ErrDenied) }

// load starts to fetch a part. It is complete after r.loading.Wait.
func load[T any](r *request, into *part[T], fetch func(context.Context) (T, error)) {
	r.loading.Go(func() {
		ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
		defer cancel()
		if into.V, into.Err = fetch(ctx); into.Err != nil && ctx.Err() != nil {
			into.Err = errors.New("the cluster did not respond in time")
		}
	})
}

// value adapts a result of the client, so that a missing part has a zero value.
func value[T any](p *T, err error) (v T, _ error) {
	if err == nil {
		v = *p
	}
	return v, err
}
