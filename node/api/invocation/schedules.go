package invocation

import (
	"net/http"

	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// A schedule's key is in the body or the query, because it may be any text, such as a URL.
func (s *Handler) scheduleRoutes() []rest.Route {
	return []rest.Route{
		// PutSchedule creates or replaces the function's schedule with a key. Deploys leave it alone.
		{
			Method: "PUT", Path: "/v1/apps/{app}/functions/{name}/schedules", Action: auth.Invoke, Handle: rest.WithBody(s.putSchedule),
			In: wire.ScheduleSpec{}, Out: wire.Schedule{},
		},
		// DeleteSchedule deletes the function's schedule with a key. The calls that it has submitted stay.
		{Method: "DELETE", Path: "/v1/apps/{app}/functions/{name}/schedules", Action: auth.Invoke, Handle: s.deleteSchedule, Params: "schedule.key"},
		// Schedules lists the schedules that programs have made for a function.
		{Method: "GET", Path: "/v1/apps/{app}/functions/{name}/schedules", Action: auth.Invoke, Handle: s.listSchedules, Out: wire.Schedules{}, Params: "marker limit"},
		// AppSchedules lists those of all functions, without their payloads and attributes.
		{Method: "GET", Path: "/v1/apps/{app}/schedules", Action: auth.Read, Handle: s.listSchedules, Out: wire.Schedules{}, Params: "marker limit"},
	}
}

func (s *Handler) putSchedule(c *rest.Request, in wire.ScheduleSpec) error {
	out, err := submission.PutSchedule(c.R.Context(), s.Async, string(rest.AppOf(c.R)), c.R.PathValue("name"), in)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handler) deleteSchedule(c *rest.Request) error {
	if err := submission.DeleteSchedule(c.R.Context(), s.Async, string(rest.AppOf(c.R)), c.R.PathValue("name"), c.Query().Get("key")); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Handler) listSchedules(c *rest.Request) error {
	q := c.Query()
	limit := q.Int("limit", 100, 1, async.MaxList)
	if q.Err != nil {
		return q.Err
	}
	out, err := submission.ListSchedules(c.R.Context(), s.Async, string(rest.AppOf(c.R)), c.R.PathValue("name"), q.Get("marker"), limit)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, out)
}
