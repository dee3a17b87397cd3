package trigger

import (
	"math"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// OpenHandler is a handler behind a public route that no longer needs a key. A function that routes requests and
// checks their keys itself has such guards, which no route shows.
type OpenHandler struct{ Function, Name string }

// String has the form of [Opening.String].
func (h OpenHandler) String() string {
	return "handler " + h.Name + " of function " + h.Function + ", which would need no key"
}

// OpenHandlers is like [Openings] for a change of the versions that an app's public routes call.
func OpenHandlers(before, after *state.View, app state.AppName) (all []OpenHandler) {
	for t := range after.Routes(app) {
		if !callsFunction(t) || NeedsCredentials(t) {
			continue
		}
		keyed, keyless := handlersOf(before, app, t)
		_, nowKeyless := handlersOf(after, app, t)
		for _, name := range nowKeyless {
			h := OpenHandler{Function: t.GetFunction(), Name: name}
			if slices.Contains(keyed, name) && !slices.Contains(keyless, name) && !slices.Contains(all, h) {
				all = append(all, h)
			}
		}
	}
	return all
}

// handlersOf returns the handlers of the versions that a route calls.
func handlersOf(view *state.View, app state.AppName, t *clusterpb.Trigger) (keyed, keyless []string) {
	for _, pick := range []float64{0, math.Nextafter(1, 0)} { // both versions of a split
		if v, err := view.Resolve(app, state.FunctionName(t.GetFunction()), t.GetQualifier(), pick); err == nil {
			keyed = append(keyed, v.Config.GetKeyedHandlers()...)
			keyless = append(keyless, v.Config.GetKeylessHandlers()...)
		}
	}
	return keyed, keyless
}
