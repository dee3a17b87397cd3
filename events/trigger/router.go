package trigger

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/schema"
)

// MethodError means that the path has routes, but none for the request's method.
type MethodError = route.MethodError

var (
	// ErrNotFound means that no route matches the path.
	ErrNotFound = route.ErrNotFound
	// ErrPath means that the path is ambiguous, so no route may match it.
	ErrPath = route.ErrPath
)

// Router holds the routes of all apps. The zero value is ready; it is safe for concurrent
// use.
type Router struct{ page atomic.Pointer[routeCache] }

type routeCache struct {
	view *state.View
	apps sync.Map // state.AppName → *appRoutes
}

// appRoutes is the routes of one app.
type appRoutes struct {
	table *route.Table
	ends  map[string]*Endpoint // by the trigger's name
}

// Endpoint is what a route leads to.
type Endpoint struct {
	Trigger *clusterpb.Trigger
	// Static answers instead of a function; nil if none does.
	Static *route.Static
	// alone holds this route alone, with its own rules for other sites.
	alone  *route.Table
	schema *schema.Schema // nil accepts all
}

// Match is the end of a request's way, with what its path says.
type Match struct {
	*Endpoint
	// Route is as Lambda's events name it, such as GET /orders/{id}.
	Route string
	// Parameters are those of the path, decoded.
	Parameters map[string]string
}

// Find returns the route for a method and a path, which is as it was sent, without the
// appRoutes's prefix. It returns the errors of package route.
func (b *Router) Find(view *state.View, name state.AppName, method, path string) (*Match, error) {
	a, err := b.app(view, name)
	if err != nil {
		return nil, err
	}
	m, err := a.table.Match(method, path)
	if err != nil {
		return nil, err
	}
	return &Match{Endpoint: a.ends[m.Route.Target], Route: m.Route.String(), Parameters: m.Parameters()}, nil
}

// app returns the routes of an app. A definition that cannot be read here, which one of a
// newer release may be, makes all of them fail rather than some in silence.
func (b *Router) app(view *state.View, name state.AppName) (*appRoutes, error) {
	p := b.page.Load()
	if p == nil || !p.view.SameTriggers(view) {
		p = &routeCache{view: view}
		b.page.Store(p) // a lost race costs one more page
	}
	if found, ok := p.apps.Load(name); ok {
		return found.(*appRoutes), nil
	}
	made, err := newAppRoutes(view, name)
	if err != nil {
		return nil, fmt.Errorf("read the routes of %s: %w", name, err)
	}
	if len(made.ends) > 0 { // names of apps that do not exist must not fill the memory
		p.apps.Store(name, made)
	}
	return made, nil
}

func newAppRoutes(view *state.View, name state.AppName) (*appRoutes, error) {
	a := &appRoutes{ends: map[string]*Endpoint{}}
	var all []route.Route
	for t := range view.Routes(name) {
		if t.GetDisabled() {
			continue
		}
		one := routeOf(t)
		alone, err := route.New([]route.Route{one}, corsOf(t.GetRoute()))
		if err != nil {
			return nil, err
		}
		end := &Endpoint{Trigger: t, Static: one.Static, alone: alone}
		if t.GetSchema() != "" {
			if end.schema, err = schema.Compile([]byte(t.GetSchema())); err != nil {
				return nil, err
			}
		}
		a.ends[t.GetName()] = end
		all = append(all, one)
	}
	var err error
	a.table, err = route.New(all, nil)
	return a, err
}

// Preflight answers a browser that asks whether another site may send a request; ok is
// false for other requests.
func (e *Endpoint) Preflight(r *http.Request, path string) (answer http.Header, ok bool) {
	return e.alone.Preflight(r.Method, path, r.Header)
}

// AllowOrigin adds to a response what lets the script of another site read it.
func (e *Endpoint) AllowOrigin(request, response http.Header) { e.alone.AllowOrigin(request, response) }

// Check says what is wrong with a body.
func (e *Endpoint) Check(body []byte) error {
	if e.schema == nil {
		return nil
	}
	return e.schema.Validate(body)
}
