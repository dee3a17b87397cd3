package api

import (
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// triggerView converts a trigger to its API form, defaults included.
func triggerView(t *clusterpb.Trigger) wire.Trigger {
	out := wire.Trigger{
		App: t.GetApp(), Name: t.GetName(), Revision: t.GetRevision(),
		Created: time.UnixMilli(t.GetCreatedUnixMs()).UTC(), Updated: time.UnixMilli(t.GetUpdatedUnixMs()).UTC(),
	}
	out.Function = strings.TrimSuffix(t.GetFunction()+":"+t.GetQualifier(), ":")
	trigger.Values(t).CopyTo(&out.TriggerSpec)
	return out
}

// listTriggers serves GET /v1/triggers and GET /v1/apps/{app}/triggers; ?function= leaves
// those of one function.
func (s *Server) listTriggers(c *call) error {
	view, err := s.view(c)
	if err != nil {
		return err
	}
	function := c.r.URL.Query().Get("function")
	out := wire.List[wire.Trigger]{Items: []wire.Trigger{}}
	for _, t := range view.Triggers(state.AppName(c.r.PathValue("app"))) {
		if c.who.Sees(state.AppName(t.GetApp())) && (function == "" || function == t.GetFunction()) {
			out.Items = append(out.Items, triggerView(t))
		}
	}
	return c.reply(http.StatusOK, out)
}

// trigger finds the trigger of a path.
func (s *Server) trigger(c *call) (*clusterpb.Trigger, error) {
	view, err := s.view(c)
	if err != nil {
		return nil, err
	}
	app, name := appOf(c.r), c.r.PathValue("trigger")
	t := view.Trigger(app, name)
	if t == nil {
		return nil, notFound("there is no trigger " + string(app) + "/" + name)
	}
	return t, nil
}

// getTrigger serves GET on a trigger.
func (s *Server) getTrigger(c *call) error {
	t, err := s.trigger(c)
	if err != nil {
		return err
	}
	c.w.Header().Set("ETag", revisionTag(t.GetRevision()))
	return c.reply(http.StatusOK, triggerView(t))
}

// putTrigger serves PUT on a trigger: it is made, or replaced as a whole.
func (s *Server) putTrigger(c *call) error {
	var in wire.TriggerSpec
	if err := c.decode(&in); err != nil {
		return err
	}
	expected, err := expectedRevision(c)
	if err != nil {
		return err
	}
	t, err := trigger.Parse(string(appOf(c.r)), c.r.PathValue("trigger"), in.Function, setting.StructOf(&in))
	if err != nil {
		return badRequest(err.Error())
	}
	return s.saveTrigger(c, t, expected)
}

// saveTrigger proposes a trigger and answers with it.
func (s *Server) saveTrigger(c *call, t *clusterpb.Trigger, expected uint64) error {
	view := s.cfg.Control.View()
	if err := trigger.CheckAgainst(view, t); err != nil {
		return refusal(http.StatusConflict, wire.CodeConflict, err.Error())
	}
	result, err := s.propose(c, &clusterpb.Command{Op: &clusterpb.Command_PutTrigger{PutTrigger: &clusterpb.PutTrigger{
		Trigger: t, ExpectedRevision: expected,
	}}})
	if err != nil {
		return err
	}
	// Answered from what was proposed: the state here may be a moment behind.
	out, now := triggerView(t), s.cfg.Clock.Now().UTC()
	out.Revision, out.Created, out.Updated = result.GetRevision(), now, now
	if old := view.Trigger(state.AppName(out.App), out.Name); old != nil {
		out.Created = triggerView(old).Created
	}
	out.Warnings = trigger.Warnings(view, t)
	s.follow(c, trigger.ChangeTxn(view.Trigger(state.AppName(out.App), out.Name), t))
	s.log.Info().Str("trigger", out.App+"/"+out.Name).Str("function", t.GetFunction()).Str("by", string(c.who.ID)).Msg("trigger saved")
	c.w.Header().Set("ETag", revisionTag(out.Revision))
	return c.reply(http.StatusOK, out)
}

// switchTrigger serves POST …/switch, which turns a trigger on or off and changes
// nothing else of it.
func (s *Server) switchTrigger(c *call) error {
	in := wire.Switch{On: true}
	if err := c.decode(&in); err != nil {
		return err
	}
	old, err := s.trigger(c)
	if err != nil {
		return err
	}
	t := proto.CloneOf(old)
	t.Disabled = !in.On
	// Set by the state machine.
	t.Revision, t.CreatedUnixMs, t.UpdatedUnixMs, t.BoundUnixMs = 0, 0, 0, 0
	return s.saveTrigger(c, t, old.GetRevision())
}

// replay serves POST …/replay: the trigger gets what its source has kept since a time once
// more, in order, and goes on from there.
func (s *Server) replay(c *call) error {
	var in wire.ReplayRequest
	if err := c.decode(&in); err != nil {
		return err
	}
	t, err := s.trigger(c)
	if err != nil {
		return err
	}
	if s.cfg.Events == nil {
		return errNoEvents
	}
	from, err := trigger.ParseStart(in.From)
	if err != nil || from == 0 {
		return badRequest("from: want all, or a time such as 2026-12-24T18:00:00Z")
	}
	txn := trigger.ReplayTxn(t, from)
	if txn == nil {
		return badRequest("only events of topics, buses, streams, buckets and tables are kept")
	}
	if _, err := s.cfg.Events.Commit(c.r.Context(), txn); err != nil {
		return err
	}
	s.log.Info().Str("trigger", t.GetApp()+"/"+t.GetName()).Str("by", string(c.who.ID)).Msg("events replayed")
	return c.done()
}

// deleteTrigger serves DELETE on a trigger. What waits in its queue goes with it.
func (s *Server) deleteTrigger(c *call) error {
	expected, err := expectedRevision(c)
	if err != nil {
		return err
	}
	app, name := string(appOf(c.r)), c.r.PathValue("trigger")
	old := s.cfg.Control.View().Trigger(appOf(c.r), name)
	_, err = s.propose(c, &clusterpb.Command{Op: &clusterpb.Command_DeleteTrigger{DeleteTrigger: &clusterpb.DeleteTrigger{
		App: app, Name: name, ExpectedRevision: expected,
	}}})
	if err != nil {
		return err
	}
	if old != nil {
		s.follow(c, trigger.DeleteTxn(old))
	}
	s.log.Info().Str("trigger", app+"/"+name).Str("by", string(c.who.ID)).Msg("trigger deleted")
	return c.done()
}
