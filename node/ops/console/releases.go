package console

import (
	"context"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
)

// maxReleaseApps limits the apps on the page of all releases, each of which costs a request.
const maxReleaseApps = 20

// appReleases holds an app's releases, newest first.
type appReleases struct {
	App      string
	Releases part[[]wire.Release]
	// Live is the newest release's number, which need not be on the page.
	Live  uint64
	Pager pager
}

func releases(r *request) (*page, error) {
	apps, err := r.apps()
	if err != nil {
		return nil, err
	}
	if err := checkApp(apps, r.params.Get("app")); err != nil {
		return nil, err
	}
	var d struct {
		Shown  []*appReleases
		Others []string
	}
	for _, app := range apps {
		if only := r.Form.Get("app"); only != "" && only != app || len(d.Shown) == maxReleaseApps {
			d.Others = append(d.Others, app)
			continue
		}
		a := &appReleases{App: app}
		load(r, &a.Releases, func(ctx context.Context) ([]wire.Release, error) { return r.api.BriefReleases(ctx, app) })
		d.Shown = append(d.Shown, a)
	}
	r.loading.Wait()
	d.Shown = slices.DeleteFunc(d.Shown, func(a *appReleases) bool { return a.Releases.Err == nil && len(a.Releases.V) == 0 })
	var shown []string
	for _, a := range d.Shown {
		shown = append(shown, a.App)
		if all := a.Releases.V; len(all) > 0 {
			a.Live = all[0].Number
			a.Releases.V, a.Pager = pageOf(params{"app": {a.App}, "page": {r.params.Get("page")}}, all)
		}
	}
	return &page{template: "releases", Section: "Releases", Command: covey("release list").inEach(shown), Title: "What was deployed", Data: &d}, nil
}
