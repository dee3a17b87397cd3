package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the actions on calls.

// describe lists a selector's filters, for the end of a sentence.
func describe(s wire.Selector) (text string) {
	for _, filter := range [][2]string{
		{" of %s", s.Function},
		{" in the group “%s”", s.Group},
		{" with the error type %s", s.ErrorType},
		{" with the cause “%s”", s.Cause},
		{" since %s", stamp(s.Since)},
		{" before %s", stamp(s.Until)},
	} {
		if filter[1] != "" {
			text += fmt.Sprintf(filter[0], filter[1])
		}
	}
	return text
}

const retryEffect = "Each gets new attempts, and keeps its ID. Unless the cause is fixed, it will fail again."

// mapWarning says if a running map would run some of the selected calls a second time.
func (r *request) mapWarning(app string, s wire.Selector) string {
	running, _ := r.runningMaps(r.Context(), app) // the dialog is right without it
	for _, g := range running {
		if g.Failed > 0 && (s.Group == "" || s.Group == g.Group.Group) && (s.Function == "" || s.Function == g.Map.Function) {
			return fmt.Sprintf("The map %s is running, and retries its inputs itself. Those that you retry may run twice.", g.Group.Group)
		}
	}
	return ""
}

// refuseMaps refuses to cancel the calls of a running map, which would take their inputs for failures and go on with the rest.
func (r *request) refuseMaps(app string, sel wire.Selector) error {
	running, err := r.runningMaps(r.Context(), app)
	if err != nil {
		return err
	}
	for _, g := range running {
		if sel.Group != "" && sel.Group != g.Group.Group {
			continue
		}
		own := sel
		own.Group = g.Group.Group
		selected, err := r.cancelCalls(own)
		if err != nil {
			return err
		}
		if selected.n > 0 || sel.Group != "" {
			return problem(http.StatusConflict, wire.CodeConflict, "nothing was changed, because this would cancel calls of the running map %s, "+
				"which would count their inputs as failed and go on. To stop the map, press Ctrl-C where it runs. To cancel other calls, filter by their function or group", own.Group)
		}
	}
	return nil
}

func planRetry(r *request) (*dialog, error) {
	app := r.params.Get("app")
	d := &dialog{Verb: "Retry", Effect: retryEffect, Back: to(link("calls"), "app", app)}
	if id := r.params.Get("id"); id != "" {
		call, err := r.findCall(r.Context(), app, id)
		if err != nil {
			return nil, err
		}
		if call.Status != "failed" || call.Queue == "" || call.Seq != r.params.number("seq") {
			return nil, stale("the call has been retried or discarded; it is %s now", call.Status)
		}
		d.Question, d.Warning = fmt.Sprintf("Retry the call %s of %s/%s?", id, app, call.Function), r.mapWarning(app, wire.Selector{Function: call.Function, Group: call.Group})
		d.Command = covey("invocation redrive").flags("app", app, "id", id)
		d.run = func(ctx context.Context) (string, error) {
			n, err := r.api.RedriveInvocations(ctx, app, wire.Selector{ID: id})
			return "Retried " + plural(n, "call") + ".", err
		}
		return d, nil
	}
	sel, err := selectorOf(r.params)
	if err != nil {
		return nil, err
	}
	sel.Status = "" // only failed calls can be retried
	calls, err := r.retryCalls(sel)
	if err != nil {
		return nil, err
	}
	d.Warning = r.mapWarning(app, sel)
	return r.inBatches(d, "Retry", "Retried", describe(sel), calls)
}

const cancelEffect = "A call that waits never runs, and one that runs is stopped. This cannot be undone."

func planCancel(r *request) (*dialog, error) {
	app := r.params.Get("app")
	d := &dialog{Verb: "Cancel them", Effect: cancelEffect, Back: to(link("calls"), "app", app)}
	if id := r.params.Get("id"); id != "" {
		call, err := r.findCall(r.Context(), app, id)
		if err != nil {
			return nil, err
		}
		if call.Cancelling {
			return nil, stale("the call has been cancelled, and its handler is stopping")
		}
		began := call.Status == "running" && r.params.Get("status") != "running"
		if began || call.Queue == "" || call.Status == "failed" {
			return nil, stale("the call's status is %s now", call.Status)
		}
		if strings.HasPrefix(call.Group, client.MapGroup("")) {
			d.Warning = "The call belongs to a map. If that is running, it counts this input as failed, and goes on with the others."
		}
		d.Verb, d.Question = "Cancel the call", fmt.Sprintf("Cancel the %s call %s of %s/%s?", call.Status, id, app, call.Function)
		d.Command = covey("invocation cancel").flags("app", app).operand(id)
		d.run = func(ctx context.Context) (string, error) {
			return "Cancelled 1 call.", r.api.CancelInvocation(ctx, app, id)
		}
		return d, nil
	}
	sel, err := selectorOf(r.params)
	if err != nil {
		return nil, err
	}
	filters := describe(sel)
	if sel, err = r.untilDrawn(sel); err != nil {
		return nil, err
	}
	calls, err := r.cancelCalls(sel)
	if err != nil {
		return nil, err
	}
	if err := r.refuseMaps(app, sel); err != nil {
		return nil, err
	}
	return r.inBatches(d, "Cancel", "Cancelled", filters, calls)
}
