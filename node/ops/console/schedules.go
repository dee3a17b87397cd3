package console

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/node/client/wire"
)

// schedules lists those that an app's programs have made.
func schedules(r *request) (*page, error) {
	apps, redirect, err := r.chooseApp()
	if redirect != nil || err != nil {
		return redirect, err
	}
	d := struct {
		Apps  []string
		Page  part[wire.Schedules]
		Pager pager
	}{Apps: apps}
	app := r.params.Get("app")
	load(r, &d.Page, func(ctx context.Context) (wire.Schedules, error) {
		return value(r.api.AppSchedules(ctx, app, r.params.Get("after"), rowsPerPage))
	})
	r.loading.Wait()
	d.Pager = r.params.pagesUpTo(d.Page.V.Next)
	return &page{
		template: "schedules", Section: "Schedules", Title: fmt.Sprintf("Programs have made %s in %s.", plural(int(d.Page.V.Total), "schedule"), app),
		Command: covey("schedule list").flags("app", app), Data: &d,
	}, d.Page.Err
}
