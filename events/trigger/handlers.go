package trigger

import (
	"math"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
)

// A function that routes requests and checks their keys itself has guards that no route shows. These labels of its
// versions name its handlers, separated by spaces.
const (
	// KeyedLabel has the handlers that need a key.
	KeyedLabel = "handlers-with-key"
	// KeylessLabel has those that need none.
	KeylessLabel = "handlers-without-key"
)

// OpenHandler is a handler behind a public route that no longer needs a key.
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
		handlers := func(view *state.View, label string) (names []string) {
			for _, pick := range []float64{0, math.Nextafter(1, 0)} { // both versions of a split
				if v, err := view.Resolve(app, state.FunctionName(t.GetFunction()), t.GetQualifier(), pick); err == nil {
					names = append(names, strings.Fields(v.Config.GetLabels()[label])...)
				}
			}
			return names
		}
		keyed, keyless := handlers(before, KeyedLabel), handlers(before, KeylessLabel)
		for _, name := range handlers(after, KeylessLabel) {
			h := OpenHandler{Function: t.GetFunction(), Name: name}
			if slices.Contains(keyed, name) && !slices.Contains(keyless, name) && !slices.Contains(all, h) {
				all = append(all, h)
			}
		}
	}
	return all
}
