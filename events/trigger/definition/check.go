package definition

import (
	"fmt"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/route"
)

// CheckAgainst says what of the present state a trigger does not go together with, beyond
// what the state machine refuses by itself.
func CheckAgainst(view *state.View, t *clusterpb.Trigger) error {
	if t.GetRoute() != nil {
		routes := []route.Route{RouteOf(t)}
		for other := range view.Routes(state.AppName(t.GetApp())) {
			if other.GetName() != t.GetName() {
				routes = append(routes, RouteOf(other))
			}
		}
		if _, err := route.New(routes, nil); err != nil {
			return err
		}
	}
	if t.GetFunction() == "" || view.Function(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction())) == nil {
		return nil // the state machine says so
	}
	if _, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0); err != nil {
		return fmt.Errorf("function %s:%s: %w", t.GetFunction(), t.GetQualifier(), err)
	}
	return nil
}

// Warnings tells what a trigger names and does not exist yet. That is allowed, because
// things can be made in any order.
func Warnings(view *state.View, t *clusterpb.Trigger) []string {
	var all []string
	app := state.AppName(t.GetApp())
	for _, at := range []struct {
		field string
		to    *clusterpb.Destination
	}{{"on_success", t.GetOnSuccess()}, {"on_failure", t.GetOnFailure()}} {
		if !Exists(view, app, at.to) {
			all = append(all, fmt.Sprintf("%s: there is no %s %s yet", at.field, at.to.GetKind(), at.to.GetName()))
		}
	}
	if w := t.GetRoute().GetWebhook(); w != nil {
		v, err := view.Resolve(app, state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
		for _, name := range w.GetSecrets() {
			if err == nil && v.Config.GetEnv()[name] == "" {
				all = append(all, fmt.Sprintf("webhook: the function has no variable %s yet: requests are refused", name))
			}
		}
	}
	return all
}

// Exists reports whether a destination can be sent to. No destination and URLs always
// can.
func Exists(view *state.View, app state.AppName, to *clusterpb.Destination) bool {
	switch to.GetKind() {
	case "", "url":
		return true
	case "function":
		name, _, _ := strings.Cut(to.GetName(), ":")
		return view.Function(app, state.FunctionName(name)) != nil
	}
	return view.Source(state.SourceKey{Kind: state.SourceKind(to.GetKind()), App: app, Name: to.GetName()}) != nil
}
