// Package console serves the web console: HTML from Go templates, which htmx refreshes.
//
// The console is a client of the API, and calls it with the token of the person who signed in.
// It therefore has exactly that token's rights. See node/ops/DESIGN.md.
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
	"slices"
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
	// Check returns a token's scopes, or why it is not accepted.
	Check  func(token string) (Scopes, error)
	Now    func() time.Time
	Logger zerolog.Logger
}

// Scopes says what a token may do besides reading. Pages offer no action that the API would refuse for its scope.
type Scopes struct{ Invoke, Deploy, Admin bool }

func (s Scopes) has(scope string) bool {
	return scope == "invoke" && s.Invoke || scope == "deploy" && s.Deploy || scope == "admin" && s.Admin
}

// Console is an [http.Handler]. It is safe for concurrent use.
type Console struct {
	cfg             Config
	handler         http.Handler
	links, sessions secrets
	// notices holds the outcomes of actions. A link names one by its secret, so nobody can make a page say something else.
	notices       secrets
	rates         rates
	active, calls chan struct{} // semaphores; slow test calls must delay no page
	templates     sync.Map      // by Scopes; see templatesFor
}

// New returns a console without sessions.
func New(cfg Config) *Console {
	c := &Console{cfg: cfg, active: make(chan struct{}, maxActive), calls: make(chan struct{}, maxActive)}
	mux := http.NewServeMux()
	for pattern, page := range map[string]func(*request) (*page, error){
		"GET {$}": overview, "GET functions": functions, "GET functions/{app}/{name}": function, "POST functions/{app}/{name}/call": testCall,
		"GET invocations/{id}": invocation, "GET calls": calls, "GET calls/{app}": call, "GET calls/{app}/result": downloadResult, "GET groups": groups,
		"GET queues": queues, "GET queues/{app}/{kind}/{name}": queue,
		"GET queues/{app}/{kind}/{name}/{seq}": message, "GET queues/{app}/{kind}/{name}/{seq}/payload": downloadPayload,
		"GET executions/{app}/{name}": executions, "GET executions/{app}/{name}/{execution}": execution,
		"GET tables": tables, "GET tables/{app}/{name}": table, "GET tables/{app}/{name}/item": item, "GET tables/{app}/{name}/download": downloadItem,
		"GET buckets": buckets, "GET buckets/{app}/{name}": bucket, "GET buckets/{app}/{name}/object": object, "GET buckets/{app}/{name}/download": downloadObject,
		"GET schedules": schedules, "GET domains": domains, "GET secrets": secretNames,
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
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		c.render(w, r, errorPage(notFound("the console has no page at this address")))
	})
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
	// send, if set, writes a download instead. It returns an error only if it has written nothing.
	send   func(http.ResponseWriter) error
	status int
	// reloads makes the browser ask for the whole page again after a second.
	reloads bool

	// Title is the page's answer. Tone is "bad", "warn" or empty.
	Title, Tone string
	// Section is the current entry of the menu.
	Section string
	// Command shows the same on the command line.
	Command command
	Data    any
	// Notice is the outcome of the action that has led here, and Acted its time.
	Notice   string
	Acted    time.Time
	URL      string
	Params   params
	Now      time.Time
	SignedIn bool
	Scopes   Scopes
}

// request is a request of a person who has signed in.
type request struct {
	*http.Request
	params  params
	console *Console
	token   string
	scopes  Scopes
	api     *client.Client
	now     time.Time
	// listed counts the messages that a dialog has noted; see maxListed.
	listed int

	loading sync.WaitGroup
}

// refreshes reports whether the request only updates the live part of a page.
func refreshes(r *http.Request) bool { return r.Header.Get("HX-Request") != "" }

func (c *Console) signedIn(build func(*request) (*page, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, scopes := c.tokenOf(r)
		if token == "" {
			toSignIn(w, r)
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
			return build(&request{Request: r, params: params(r.URL.Query()), console: c, token: token, scopes: scopes, api: api, now: c.cfg.Now()})
		}()
		if err == nil && p.send != nil { // without a slot, because the browser sets the pace
			if err = p.send(w); err == nil {
				return
			}
		}
		if err != nil {
			p = errorPage(err)
		}
		if p.location != "" {
			http.Redirect(w, r, p.location, http.StatusSeeOther)
			return
		}
		if p.reloads {
			w.Header().Set("Refresh", "1")
		}
		p.SignedIn, p.Scopes = true, scopes
		c.render(w, r, p)
	})
}

// apps returns the names of the apps that the token sees.
func (r *request) apps() (names []string, _ error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	all, err := r.api.Apps(ctx)
	for _, app := range all {
		if !strings.Contains(app.Name, "*") { // a pattern only holds quotas
			names = append(names, app.Name)
		}
	}
	return names, err
}

// checkApp refuses an app that is not among those that the token sees.
func checkApp(apps []string, app string) error {
	if app != "" && !slices.Contains(apps, app) {
		return notFound("there is no app %.100q", app)
	}
	return nil
}

func errorPage(err error) *page {
	return &page{template: "error", status: statusOf(err), Title: http.StatusText(statusOf(err)), Tone: "bad", Data: err}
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
	p.Params = params(r.URL.Query())
	p.Now = c.cfg.Now()
	acted, notice, _ := strings.Cut(c.notices.token(p.Params.Get("done"), p.Now, false), " ")
	p.Notice = notice
	p.Acted, _ = time.Parse(time.RFC3339, acted) // it is empty without a notice
	var text bytes.Buffer
	if err := c.templatesFor(p.Scopes)[p.template].ExecuteTemplate(&text, "layout.html", p); err != nil {
		c.cfg.Logger.Error().Err(err).Str("page", p.template).Msg("cannot render a page of the console")
		http.Error(w, "this page failed; see the node's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(max(p.status, http.StatusOK))
	_, _ = w.Write(text.Bytes()) // the browser may have left
}

// templatesFor returns the pages for a token. The function "action" in them leaves out what the scopes do not allow.
func (c *Console) templatesFor(s Scopes) map[string]*template.Template {
	all, parsed := c.templates.Load(s)
	if !parsed {
		all, _ = c.templates.LoadOrStore(s, parseTemplates(s))
	}
	return all.(map[string]*template.Template)
}

func parseTemplates(s Scopes) map[string]*template.Template {
	all := map[string]*template.Template{}
	shared := template.Must(template.New("").Funcs(formats(s)).ParseFS(files, "templates/layout.html", "templates/parts.html"))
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
