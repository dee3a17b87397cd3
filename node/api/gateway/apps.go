package gateway

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// AppsDomain is the parent of the apps' own host names, or empty. Nothing else is served below it.
type AppsDomain string

// Check returns an error if the domain is invalid, or would hide one of the node's own names.
func (a AppsDomain) Check(own []string) error {
	if a == "" {
		return nil
	}
	for _, name := range own {
		if _, below := a.App(name); below {
			return fmt.Errorf("%s is a name of this node, and would belong to an app; choose a domain that is only for apps", name)
		}
	}
	return state.CheckDomainName(string(a))
}

// App returns what precedes the domain in a Host header, and whether the host is below the domain.
func (a AppsDomain) App(host string) (app string, below bool) {
	if a == "" {
		return "", false
	}
	app, below = strings.CutSuffix(state.HostName(host), string(a))
	app, dot := strings.CutSuffix(app, ".")
	return app, below && dot
}

// Domain returns the domain that serves a host, or nil. For an app's own host, the domain
// has no name, unless routes list it.
func (p *Port) Domain(host string) *clusterpb.Domain {
	view := p.API.Control.View()
	d := view.Domain(host)
	app, below := p.Apps.App(host)
	if !below {
		return d
	}
	listed := d != nil && len(view.DomainRoutes(d)) > 0
	if listed && (d.GetApp() == app || strings.Contains(app, ".")) {
		return d
	}
	return &clusterpb.Domain{App: cmp.Or(app, "-"), Certificate: d.GetCertificate()} // "" would match all apps
}
