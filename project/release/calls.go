package release

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/authorizer"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/internal/shellword"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// tokenHeader is the flag for a route that is not public.
const tokenHeader = ` -H "Authorization: Bearer $(covey token print)"`

// ShowCalls ends a deploy with a command that calls each function.
func (r *Release) ShowCalls(ctx context.Context) {
	var domains []wire.Domain
	if slices.ContainsFunc(slices.Collect(maps.Values(r.Spec.Triggers)), func(t wire.TriggerSpec) bool { return len(t.Domains) > 0 }) {
		domains, _ = r.Client.Domains(ctx) // without them, the command uses the API's address
	}
	for _, name := range slices.Sorted(maps.Keys(r.code)) {
		if call := r.callOf(name, domains); name != r.Spec.Migration && call != "" {
			r.about(name).Say("call it: %s", r.selectCluster(call))
		}
	}
}

// selectCluster makes each of Covey's commands in a line go to the cluster of the deploy.
func (r *Release) selectCluster(line string) string {
	var pairs []string
	for _, command := range []string{"covey token print", "covey cluster ca", "covey invoke", "covey trigger create"} {
		pairs = append(pairs, command, command+r.ClusterFlags)
	}
	return strings.NewReplacer(pairs...).Replace(line)
}

// callOf prefers a route to the function to `covey invoke`. A web app without a route first needs one.
// It returns "" for a function that only takes events.
func (r *Release) callOf(function string, domains []wire.Domain) string {
	invoke := "covey invoke " + r.App + "/" + function
	if version := r.Staged[function]; version != nil && len(version.Tasks) > 0 {
		invoke = "covey invoke " + r.App + "/" + slices.Min(slices.Collect(maps.Keys(version.Tasks)))
	} else if r.code[function].tasks {
		return ""
	}
	node := r.Client.Addresses()[0]
	if version := r.Staged[function]; r.KeepLive && version != nil {
		return fmt.Sprintf("%s:%d -d '{}'", invoke, version.Number)
	}
	var best wire.TriggerSpec
	for _, name := range slices.Sorted(maps.Keys(r.Spec.Triggers)) {
		t := r.Spec.Triggers[name]
		to, _, _ := strings.Cut(t.Function, ":")
		callable := to == function && t.Route != "" && t.Auth != "webhook"
		if callable && (best.Route == "" || len(t.Route) < len(best.Route)) { // the front page rather than its assets
			best = t
		}
	}
	if best.Route != "" {
		return callRoute(node, r.App, best, domains)
	}
	if r.code[function].inspection != nil { // it would have a route if it served requests
		return ""
	} else if r.code[function].web {
		const all = "/{path*}"
		create := fmt.Sprintf("covey trigger create %s/%s %[2]s --route '%s'", r.App, function, all)
		return create + " && " + callRoute(node, r.App, wire.TriggerSpec{Route: "/"}, nil)
	}
	return invoke + " -d '{}'"
}

// callRoute returns the command that calls a route. A domain without a certificate may not be in
// DNS yet, so the command then names it to a node. Parameters appear in upper case.
func callRoute(node, app string, t wire.TriggerSpec, domains []wire.Domain) string {
	flags := ""
	path := strings.Replace(t.Route, route.Default, "/", 1)
	if method, rest, found := strings.Cut(path, " "); found {
		path = rest
		if method != "GET" && method != "ANY" {
			flags = " -X " + method
		}
		if method == "POST" {
			flags += " -H 'Content-Type: application/json' -d '{}'"
		}
	}
	path = regexp.MustCompile(`\{.*?\}`).ReplaceAllStringFunc(path, func(parameter string) string {
		if strings.HasSuffix(parameter, "*}") {
			return ""
		}
		return strings.ToUpper(strings.Trim(parameter, "{+}"))
	})
	call := routeCall{flags: flags, url: node + "/app/" + app + path, ownCA: strings.HasPrefix(node, "https:")}
	if t.Authorizer != "" {
		call.addCredentials(t.AuthorizerIdentity)
		if t.AuthorizerKeyCheck != "" {
			call.flags += " -H 'X-Api-Key: KEY'"
		}
	} else if t.Auth != "public" {
		call.flags += tokenHeader
	}
	if len(t.Domains) > 0 {
		host := strings.Replace(t.Domains[0], "*", "www", 1)
		if slices.ContainsFunc(domains, func(d wire.Domain) bool { return d.Name == t.Domains[0] && !d.Expires.IsZero() }) {
			call.url = "https://" + host + path
			call.ownCA = false
		} else {
			call.url = node + path
			call.flags += " -H 'Host: " + host + "'"
		}
	}
	if t.Websocket {
		return call.wscat()
	}
	return call.curl()
}

// routeCall is a request as a command line.
type routeCall struct {
	flags, url string
	query      []string
	// ownCA is set for the API's port, whose certificate is usually the cluster's own.
	ownCA bool
}

// addCredentials fills in the places where an authorizer looks.
func (c *routeCall) addCredentials(identity []string) {
	if len(identity) == 0 {
		identity = []string{authorizer.DefaultIdentity}
	}
	for _, source := range identity {
		if place, name, _ := strings.Cut(source, ":"); place == "query" {
			c.query = append(c.query, name+"=CREDENTIALS")
		} else {
			c.flags += " -H '" + name + ": CREDENTIALS'"
		}
	}
}

func (c routeCall) curl() string {
	if c.ownCA {
		c.flags = " --cacert <(covey cluster ca)" + c.flags
	}
	for _, parameter := range c.query {
		c.flags += " --url-query '" + parameter + "'"
	}
	return "curl" + c.flags + " " + c.url
}

func (c routeCall) wscat() string {
	if c.ownCA {
		c.flags = " --ca <(covey cluster ca)" + c.flags
	}
	url := "ws" + strings.TrimPrefix(c.url, "http") + "?" + strings.Join(c.query, "&")
	return "npx wscat" + c.flags + " -c " + shellword.Quote(strings.TrimSuffix(url, "?"))
}

// RouteAddress returns a route's address on its domains, or on the client's first node.
// Every node serves it.
func RouteAddress(c *client.Client, app, path string, domains []string) string {
	if method, rest, found := strings.Cut(path, " "); found {
		return method + " " + RouteAddress(c, app, rest, domains)
	}
	if path == route.Default {
		path = "/"
	}
	if len(domains) > 0 {
		return strings.Join(domains, path+", ") + path
	}
	return c.Addresses()[0] + "/app/" + app + path
}
