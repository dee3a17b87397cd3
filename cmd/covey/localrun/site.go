package localrun

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
)

// openSite makes the routes of a lone static site public, and notes the path of its front page.
// The node listens only on loopback, and a browser has no token.
func (f *Project) openSite(spec *wire.AppSpec) {
	var front *string
	for name, t := range spec.Triggers {
		if t.Route == "" || runtimeinfo.Of(spec.Functions[f.Name].Runtime).Code != runtimeinfo.Site {
			continue
		}
		t.Auth = "public"
		spec.Triggers[name] = t
		path, _, _ := strings.Cut(t.Route[max(strings.Index(t.Route, "/"), 0):], "{")
		path = "/app/" + f.App + strings.TrimSuffix(path, "/")
		if front == nil || len(path) < len(*front) {
			front = &path
		}
	}
	f.site.Store(front)
}

// serveSite passes a request to the route at a path of the node, so that a site's absolute links work.
func (s *Server) serveSite(w http.ResponseWriter, r *http.Request, path string, call *Call) {
	relay := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: s.node.APIAddr().String(), Path: path})
			r.Out.URL.RawQuery = r.In.URL.RawQuery // the proxy has dropped what it cannot parse
		},
		ModifyResponse: func(response *http.Response) error {
			if location, ok := strings.CutPrefix(response.Header.Get("Location"), path+"/"); ok {
				response.Header.Set("Location", "/"+location)
			}
			call.Status = response.StatusCode
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { call.Err = err },
	}
	relay.ServeHTTP(w, r)
}
