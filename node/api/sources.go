package api

import (
	"net/http"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// withTriggers reports whether a deletion should also delete dependent triggers.
func withTriggers(c *call) bool { return c.r.URL.Query().Get("triggers") == "true" }

// sourceKey is the source that a path names.
func sourceKey(c *call) state.SourceKey {
	return state.SourceKey{Kind: state.SourceKind(c.r.PathValue("kind")), App: appOf(c.r), Name: c.r.PathValue("source")}
}

// sourceView shows a source with its triggers.
func sourceView(view *state.View, s *clusterpb.Source) wire.Source {
	out := wire.Source{
		Kind: s.GetKind(), App: s.GetApp(), Name: s.GetName(), Revision: s.GetRevision(),
		Created: time.UnixMilli(s.GetCreatedUnixMs()).UTC(), Updated: time.UnixMilli(s.GetUpdatedUnixMs()).UTC(),
	}
	trigger.SourceValues(s).CopyTo(&out.SourceSpec)
	for t := range view.SourceTriggers(state.SourceKeyOf(s)) {
		out.Triggers = append(out.Triggers, t.GetName())
	}
	return out
}

// listSources serves GET /v1/sources and GET /v1/apps/{app}/sources, of one kind with
// ?kind=.
func (s *Server) listSources(c *call) error {
	view, err := s.view(c)
	if err != nil {
		return err
	}
	kind := c.r.URL.Query().Get("kind")
	out := wire.List[wire.Source]{Items: []wire.Source{}}
	for _, source := range view.Sources(state.AppName(c.r.PathValue("app")), "") {
		if c.who.Sees(state.AppName(source.GetApp())) && (kind == "" || kind == source.GetKind()) {
			out.Items = append(out.Items, sourceView(view, source))
		}
	}
	return c.reply(http.StatusOK, out)
}

// getSource serves GET on a source.
func (s *Server) getSource(c *call) error {
	view, err := s.view(c)
	if err != nil {
		return err
	}
	source := view.Source(sourceKey(c))
	if source == nil {
		return noSource(sourceKey(c))
	}
	c.w.Header().Set("ETag", revisionTag(source.GetRevision()))
	return c.reply(http.StatusOK, sourceView(view, source))
}

func noSource(key state.SourceKey) error {
	return notFound("there is no " + string(key.Kind) + " " + string(key.App) + "/" + key.Name)
}

// putSource serves PUT on a source: it is made, or its settings are replaced.
func (s *Server) putSource(c *call) error {
	var in wire.SourceSpec
	if err := c.decode(&in); err != nil {
		return err
	}
	expected, err := expectedRevision(c)
	if err != nil {
		return err
	}
	key := sourceKey(c)
	source, err := trigger.ParseSource(key, setting.StructOf(&in))
	if err != nil {
		return badRequest(err.Error())
	}
	result, err := s.propose(c, &clusterpb.Command{Op: &clusterpb.Command_PutSource{PutSource: &clusterpb.PutSource{
		Source: source, ExpectedRevision: expected,
	}}})
	if err != nil {
		return err
	}
	// Answered from what was proposed: the state here may be a moment behind.
	view, now := s.cfg.Control.View(), s.cfg.Clock.Now().UTC()
	out := sourceView(view, source)
	out.Revision, out.Created, out.Updated = result.GetRevision(), now, now
	if old := view.Source(key); old != nil {
		out.Created = sourceView(view, old).Created
	}
	c.w.Header().Set("ETag", revisionTag(out.Revision))
	return c.reply(http.StatusOK, out)
}

// deleteSource serves DELETE on a source. All that it holds goes with it, and with
// ?triggers=true its triggers, without which it is not deleted.
func (s *Server) deleteSource(c *call) error {
	key := sourceKey(c)
	triggers := slices.Collect(s.cfg.Control.View().SourceTriggers(key))
	_, err := s.propose(c, &clusterpb.Command{Op: &clusterpb.Command_DeleteSource{DeleteSource: &clusterpb.DeleteSource{
		Kind: string(key.Kind), App: string(key.App), Name: key.Name, WithTriggers: withTriggers(c),
	}}})
	if err != nil {
		return err
	}
	s.follow(c, trigger.DeleteSourceTxn(key, triggers...))
	s.log.Info().Str("source", key.String()).Str("by", string(c.who.ID)).Msg("source deleted")
	return c.done()
}
