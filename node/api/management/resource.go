package management

import (
	"fmt"
	"net/http"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// The functions in this file serve any kind of resource. The route's path must name the
// resource by its kind, as in /v1/apps/{app}/secrets/{secret}.

// resourceInPath returns a resource that has only the app and the name in the request's path.
func resourceInPath[T state.Resource](c *rest.Request) T {
	var kind T
	return state.Named[T](state.AppName(c.R.PathValue("app")), c.R.PathValue(state.KindOf(kind)))
}

// listResources replies with the resources of the path's app, or else of all apps that the caller may see.
func listResources[T state.Resource, Out any](c *rest.Request, show func(*state.View, T) Out) error {
	view := c.View()
	out := wire.List[Out]{Items: []Out{}}
	for _, r := range state.List[T](view, state.AppName(c.R.PathValue("app"))) {
		if c.Caller.Sees(state.AppName(r.GetApp())) {
			out.Items = append(out.Items, show(view, r))
		}
	}
	return c.Reply(http.StatusOK, out)
}

// findResource returns the stored resource in the request's path.
func findResource[T state.Resource](c *rest.Request) (view *state.View, r T, err error) {
	view = c.View()
	want := resourceInPath[T](c)
	r = state.Get[T](view, state.AppName(want.GetApp()), want.GetName())
	if r.GetApp() != want.GetApp() {
		err = rest.NotFound(fmt.Sprintf("there is no %s %s/%s", state.KindOf(want), want.GetApp(), want.GetName()))
	}
	return view, r, err
}

// getResource replies with the resource in the request's path.
func getResource[T state.Resource, Out any](c *rest.Request, show func(*state.View, T) Out) error {
	view, r, err := findResource[T](c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, show(view, r))
}

// putResource creates or replaces the resource in the request's path, after fill has
// completed it from the request's body.
func putResource[T state.Resource, In any](c *rest.Request, fill func(T, *In) error) error {
	var in In
	if err := c.Decode(&in); err != nil {
		return err
	}
	r := resourceInPath[T](c)
	if err := fill(r, &in); err != nil {
		return err
	}
	return c.Commit(putCommand(c, r, 0))
}

// createOnly reports whether a PUT must not replace anything.
func createOnly(c *rest.Request) bool { return rest.Header(c.R, "If-None-Match") == "*" }

// putCommand returns the command that stores r under the request's conditions. expected is a revision, or 0 for any.
func putCommand(c *rest.Request, r state.Resource, expected uint64) *clusterpb.Command {
	cmd := state.PutAt(r, expected)
	cmd.GetPut().CreateOnly = createOnly(c)
	return cmd
}

// deleteResource deletes the resource in the request's path.
func deleteResource[T state.Resource](c *rest.Request) error {
	return c.Commit(state.Delete(resourceInPath[T](c)))
}
