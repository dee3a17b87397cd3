// Package paths finds the trigger that answers an HTTP request, as the definitions of an
// app's routes have it. What is made of definitions is kept until one of them changes.
package paths

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/schema"
	"github.com/covey-dev/covey/events/trigger/definition"
)

// MethodError says that the path has routes, but none for the method.
type MethodError = route.MethodError

var (
	// ErrNotFound means that no route has the path.
	ErrNotFound = route.ErrNotFound
	// ErrPath means that no route may have it, because readers would differ about it.
	ErrPath = route.ErrPath
)

// Router holds the routes of all apps. The zero value is ready; it is safe for concurrent
// use.
type Router struct{ page atomic.Pointer[cache] }

type cache struct {
	view *state.View
	apps sync.Map // state.AppName → *app
}

// app is the routes of one app.
type app struct {
	table *route.Table
	ends  map[string]*End // by the trigger's name
}

// End is what a route leads to.
type End struct {
	Trigger *clusterpb.Trigger
	// Static answers instead of a function; nil if none does.
	Static *route.Static
	// alone holds this route alone, with its own rules for other sites.
	alone  *route.Table
	schema *schema.Schema // nil accepts all
}

// Match is the end of a request's way, with what its path says.
type Match struct {
	*End
	// Route is as Lambda's events name it, such as GET /orders/{id}.
	Route string
	// Parameters are those of the path, decoded.
	Parameters map[string]string
}

// Find returns the route for a method and a path, which is as it was sent, without the
// app's prefix. Errors are those above, and *MethodError.
func (b *Router) Find(view *state.View, name state.AppName, method, path string) (*Match, error) {
	a, err := b.app(view, name)
	if err != nil {
		return nil, err
	}
	m, err := a.table.Match(method, path)
	if err != nil {
		return nil, err
	}
	return &Match{End: a.ends[m.Route.Target], Route: m.Route.String(), Parameters: m.Parameters()}, nil
}

// app returns the routes of an app. A definition that cannot be read here, which one of a
// newer release may be, makes all of them fail rather than some in silence.
func (b *Router) app(view *state.View, name state.AppName) (*app, error) {
	p := b.page.Load()
	if p == nil || !p.view.SameTriggers(view) {
		p = &cache{view: view}
		b.page.Store(p) // a lost race costs one more page
	}
	if found, ok := p.apps.Load(name); ok {
		return found.(*app), nil
	}
	made, err := newApp(view, name)
	if err != nil {
		return nil, fmt.Errorf("read the routes of %s: %w", name, err)
	}
	if len(made.ends) > 0 { // names of apps that do not exist must not fill the memory
		p.apps.Store(name, made)
	}
	return made, nil
}

func newApp(view *state.View, name state.AppName) (*app, error) {
	a := &app{ends: map[string]*End{}}
	var all []route.Route
	for t := range view.Routes(name) {
		if t.GetDisabled() {
			continue
		}
		one := definition.RouteOf(t)
		alone, err := route.New([]route.Route{one}, definition.CORSOf(t.GetRoute()))
		if err != nil {
			return nil, err
		}
		end := &End{Trigger: t, Static: one.Static, alone: alone}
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
func (e *End) Preflight(r *http.Request, path string) (answer http.Header, ok bool) {
	return e.alone.Preflight(r.Method, path, r.Header)
}

// AllowOrigin adds to a response what lets the script of another site read it.
func (e *End) AllowOrigin(request, response http.Header) { e.alone.AllowOrigin(request, response) }

// Check says what is wrong with a body.
func (e *End) Check(body []byte) error {
	if e.schema == nil {
		return nil
	}
	return e.schema.Validate(body)
}
