package management

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

// Broker commits the subscriptions that follow from triggers, and knows when schedules ran.
type Broker interface {
	Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error)
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
	Browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error)
}

// Triggers serves the definitions of event sources and triggers.
// It is safe for concurrent use. api.Config documents its fields.
type Triggers struct {
	Control   rest.Control
	Events    Broker
	Storage   Storage
	Domains   *Domains
	Connector Connector
	Clock     clock.Clock
	Logger    zerolog.Logger
}

// Routes lists the endpoints that s serves.
func (s *Triggers) Routes() []rest.Route {
	const source = "/v1/apps/{app}/sources/{kind}/{source}"
	const trigger = "/v1/apps/{app}/triggers/{trigger}"
	const conditions = "If-Match If-None-Match X-Covey-Confirm"
	return []rest.Route{
		// AllSources lists the sources of all apps that the caller may see.
		{
			Method: "GET", Path: "/v1/sources", Action: auth.Read, On: rest.OnVisible, Handle: s.listSources,
			Out: wire.List[wire.Source]{}, Params: "kind consistent",
		},
		// Sources lists the sources of an app.
		{
			Method: "GET", Path: "/v1/apps/{app}/sources", Action: auth.Read, Handle: s.listSources,
			Out: wire.List[wire.Source]{}, Params: "kind consistent",
		},
		// Source describes a source.
		{Method: "GET", Path: source, Action: auth.Read, Handle: s.getSource, Out: wire.Source{}, Params: "consistent"},
		// PutSource creates a source or replaces its settings.
		{Method: "PUT", Path: source, Action: auth.Deploy, Handle: rest.WithBody(s.putSource), In: wire.SourceSpec{}, Out: wire.Source{}, Params: conditions},
		// DeleteSource deletes a source and its data.
		{Method: "DELETE", Path: source, Action: auth.Deploy, Handle: s.deleteSource, Params: "triggers X-Covey-Confirm"},
		// AllTriggers lists the triggers of all apps that the caller may see.
		{
			Method: "GET", Path: "/v1/triggers", Action: auth.Read, On: rest.OnVisible, Handle: s.listTriggers,
			Out: wire.List[wire.Trigger]{}, Params: "function consistent",
		},
		// Triggers lists the triggers of an app.
		{
			Method: "GET", Path: "/v1/apps/{app}/triggers", Action: auth.Read, Handle: s.listTriggers,
			Out: wire.List[wire.Trigger]{}, Params: "function consistent",
		},
		// Trigger describes a trigger.
		{Method: "GET", Path: trigger, Action: auth.Read, Handle: s.getTrigger, Out: wire.Trigger{}, Params: "consistent"},
		// PutTrigger creates or replaces a trigger.
		{Method: "PUT", Path: trigger, Action: auth.Deploy, Handle: rest.WithBody(s.putTrigger), In: wire.TriggerSpec{}, Out: wire.Trigger{}, Params: conditions},
		// DeleteTrigger deletes a trigger and its backlog.
		{Method: "DELETE", Path: trigger, Action: auth.Deploy, Handle: s.deleteTrigger, Params: "If-Match X-Covey-Confirm"},
		// Replay replays a source's retained events to a trigger.
		{Method: "POST", Path: trigger + "/replay", Action: auth.Deploy, Handle: rest.WithBody(s.replay), In: wire.ReplayRequest{}},
		// PauseTrigger pauses a trigger. Its events are queued until it is resumed, which no deploy or rollback does.
		{Method: "POST", Path: trigger + "/pause", Action: auth.Deploy, Handle: s.pauseTrigger(true), Out: wire.Trigger{}},
		// ResumeTrigger ends a trigger's pause.
		{Method: "POST", Path: trigger + "/resume", Action: auth.Deploy, Handle: s.pauseTrigger(false), Out: wire.Trigger{}, Params: "X-Covey-Confirm"},
	}
}

// triggerView converts a trigger to its API form, defaults included.
func triggerView(t *clusterpb.Trigger, now time.Time) wire.Trigger {
	out := wire.Trigger{
		App: t.GetApp(), Name: t.GetName(), Revision: t.GetRevision(),
		Created: time.UnixMilli(t.GetCreatedUnixMs()).UTC(), Updated: time.UnixMilli(t.GetUpdatedUnixMs()).UTC(),
	}
	out.TriggerSpec = deploy.SpecOfTrigger(t)
	out.Next = trigger.NextRun(t, now)
	return out
}

// listTriggers serves GET /v1/triggers and GET /v1/apps/{app}/triggers. ?function=
// filters by function.
func (s *Triggers) listTriggers(c *rest.Request) error {
	view := c.View()
	function := c.R.URL.Query().Get("function")
	ctx, cancel := context.WithTimeout(c.R.Context(), usageTimeout)
	defer cancel()
	out := wire.List[wire.Trigger]{Items: []wire.Trigger{}}
	for _, t := range view.Triggers(state.AppName(c.R.PathValue("app"))) {
		owner := view.Owner(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()))
		ofItsTask := owner != nil && string(owner.Name) == function
		named := function == "" || function == t.GetFunction() || ofItsTask
		if c.Caller.Sees(state.AppName(t.GetApp())) && named {
			item := triggerView(t, s.Clock.Now())
			if t.GetSchedule() != nil && s.Events != nil {
				item.Last, _ = cron.LastRun(ctx, s.Events.Get, t) // omitted if unknown
			}
			out.Items = append(out.Items, item)
		}
	}
	return c.Reply(http.StatusOK, out)
}

// getTrigger serves GET on a trigger.
func (s *Triggers) getTrigger(c *rest.Request) error {
	_, t, err := findResource[*clusterpb.Trigger](c)
	if err != nil {
		return err
	}
	c.W.Header().Set("ETag", rest.RevisionTag(t.GetRevision()))
	return c.Reply(http.StatusOK, triggerView(t, s.Clock.Now()))
}

// putTrigger serves PUT on a trigger, which creates or replaces it.
func (s *Triggers) putTrigger(c *rest.Request, in wire.TriggerSpec) error {
	expected, err := rest.ExpectedRevision(c)
	if err != nil {
		return err
	}
	t, err := trigger.Parse(string(rest.AppOf(c.R)), c.R.PathValue("trigger"), in.Function, setting.StructOf(&in))
	if err != nil {
		return rest.BadRequest(err.Error())
	}
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	old := view.Trigger(rest.AppOf(c.R), t.GetName())
	if t, err = deploy.KeepTrigger(c.Known(), in, t, old); err != nil {
		return rest.BadRequest(err.Error())
	}
	deploy.Inherit(view, old, t, nil)
	deploy.ScreenRoute(view, old, t)
	t.ByHand = true
	if err := trigger.CheckNew(view, t); err != nil {
		return rest.BadRequest(err.Error())
	}
	if err := deploy.CheckSchedule(old, t, s.Clock.Now()); err != nil {
		return err
	} else if err := s.checkFeed(c, view, t, nil); err != nil {
		return err
	}
	return s.saveTrigger(c, unstamped(t), expected)
}

// unstamped returns a copy of t without the fields that the state machine sets.
func unstamped(t *clusterpb.Trigger) *clusterpb.Trigger {
	t = proto.CloneOf(t)
	t.Revision = 0
	t.CreatedUnixMs = 0
	t.UpdatedUnixMs = 0
	t.BoundUnixMs = 0
	t.Incarnation = 0
	return t
}

// saveTrigger is like commitTrigger, but first checks the trigger against the rest of its app.
func (s *Triggers) saveTrigger(c *rest.Request, t *clusterpb.Trigger, expected uint64) error {
	view := s.Control.View()
	if err := trigger.CheckAgainst(view, t); err != nil {
		return rest.Error(http.StatusConflict, wire.CodeConflict, err.Error())
	}
	// The state refuses a duplicate, since only it can tell that from a retry. Neither needs a domain.
	if duplicate := createOnly(c) && view.Trigger(rest.AppOf(c.R), t.GetName()) != nil; !duplicate {
		if err := s.Domains.assignFor(c, t); err != nil {
			return err
		}
	}
	return s.commitTrigger(c, t, expected)
}

// commitTrigger commits a trigger and sends it as the response.
func (s *Triggers) commitTrigger(c *rest.Request, t *clusterpb.Trigger, expected uint64) error {
	view := s.Control.View()
	result, err := c.Propose(putCommand(c, t, expected))
	if err != nil {
		return err
	}
	// Respond from the proposal, because the local state may lag.
	out := triggerView(t, s.Clock.Now())
	now := s.Clock.Now().UTC()
	out.Revision = result.GetRevision()
	out.Created = now
	out.Updated = now
	if old := view.Trigger(state.AppName(out.App), out.Name); old != nil {
		out.Created = triggerView(old, s.Clock.Now()).Created
	} else {
		out.Warnings = deploy.RetentionWarnings(view, t, t.GetStartUnixMs(), now)
	}
	out.Warnings = slices.Concat(out.Warnings, trigger.Warnings(view, t), deploy.DurableWarnings(view, t), s.begin(c.R.Context(), t, out.Revision))
	updateSubscriptions(c, s.Events, s.Logger, trigger.Follow(view, s.Control.View(), rest.AppOf(c.R)))
	c.W.Header().Set("ETag", rest.RevisionTag(out.Revision))
	return c.Reply(http.StatusOK, out)
}

// begin fixes the start of a stored trigger that consumes from a server. It returns a warning if it cannot.
func (s *Triggers) begin(ctx context.Context, t *clusterpb.Trigger, revision uint64) []string {
	if s.Connector == nil {
		return nil
	} else if err := s.Connector.BeginTrigger(ctx, t, revision); err != nil {
		return []string{"start: until the trigger runs, it may miss events with earlier timestamps: " + err.Error()}
	}
	return nil
}

// pauseTrigger serves POST …/pause or …/resume.
func (s *Triggers) pauseTrigger(paused bool) func(*rest.Request) error {
	return func(c *rest.Request) error {
		_, old, err := findResource[*clusterpb.Trigger](c)
		if err != nil {
			return err
		}
		t := unstamped(old)
		t.Paused = paused
		t.PausedByHand = paused
		if paused { // even a trigger that would be refused today
			return s.commitTrigger(c, t, old.GetRevision())
		}
		return s.saveTrigger(c, t, old.GetRevision())
	}
}

// replay serves POST …/replay, which redelivers the source's retained events in order
// from a given time.
func (s *Triggers) replay(c *rest.Request, in wire.ReplayRequest) error {
	view, t, err := findResource[*clusterpb.Trigger](c)
	if err != nil {
		return err
	}
	if s.Events == nil {
		return rest.ErrNoEvents
	}
	from, err := trigger.ParseStart(in.From)
	if err != nil || from == 0 {
		return rest.BadRequest("from: want all, or a time such as 2026-12-24T18:00:00Z")
	}
	txn := trigger.ReplayTxn(view, t, from)
	if _, remote := state.RemoteOf(t); remote != nil {
		return rest.BadRequest("replay is not supported for a connection; create a trigger with --set start=all")
	} else if txn == nil {
		return rest.BadRequest("only topics, buses, streams, buckets and tables retain events for replay")
	}
	c.AuditDetail("from=" + in.From)
	if _, err := s.Events.Commit(c.R.Context(), txn); err != nil {
		return err
	}
	if durable, _ := c.View().Durable(rest.AppOf(c.R), state.FunctionName(t.GetFunction()), t.GetQualifier()); durable {
		c.W.Header().Set(wire.HeaderWarning, fmt.Sprintf("an event that has an execution starts no second one; "+
			"to run the failed ones again, use `covey execution resume %s/%s --status failed`", t.GetApp(), t.GetFunction()))
	}
	for _, warning := range deploy.RetentionWarnings(view, t, from, s.Clock.Now()) {
		c.W.Header().Add(wire.HeaderWarning, warning)
	}
	return c.NoContent()
}

// deleteTrigger serves DELETE on a trigger, which also deletes its backlog.
func (s *Triggers) deleteTrigger(c *rest.Request) error {
	expected, err := rest.ExpectedRevision(c)
	if err != nil {
		return err
	}
	app := string(rest.AppOf(c.R))
	name := c.R.PathValue("trigger")
	view, err := s.Control.Consistent(c.R.Context()) // an older one may lack the trigger, whose backlog would then stay
	if err != nil {
		return err
	}
	cmd := state.Delete(&clusterpb.Trigger{App: app, Name: name})
	cmd.GetDelete().ExpectedRevision = expected
	if _, err := c.Propose(cmd); err != nil {
		return err
	}
	updateSubscriptions(c, s.Events, s.Logger, trigger.Follow(view, s.Control.View(), rest.AppOf(c.R)))
	return c.NoContent()
}

// updateSubscriptions applies changed definitions to the broker. A failure only delays the
// change, because [trigger.Syncer] reconciles in the background.
func updateSubscriptions(c *rest.Request, broker Broker, log zerolog.Logger, txns []*eventspb.Txn) {
	if broker == nil {
		return
	}
	for _, txn := range txns {
		if _, err := broker.Commit(c.R.Context(), txn); err != nil {
			log.Warn().Err(err).Msg("subscription update postponed")
			return
		}
	}
}
