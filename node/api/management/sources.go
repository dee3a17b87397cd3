package management

import (
	"context"
	"net/http"
	"reflect"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

// withTriggers reports whether a deletion should also delete dependent triggers.
func withTriggers(c *rest.Request) bool { return c.R.URL.Query().Get("triggers") == "true" }

// sourceView returns a source with its triggers.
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

// listSources serves GET /v1/sources and GET /v1/apps/{app}/sources. ?kind= filters by
// kind.
func (s *Triggers) listSources(c *rest.Request) error {
	view := c.View()
	kind := c.R.URL.Query().Get("kind")
	out := wire.List[wire.Source]{Items: []wire.Source{}}
	for _, source := range view.Sources(state.AppName(c.R.PathValue("app")), "") {
		if c.Caller.Sees(state.AppName(source.GetApp())) && (kind == "" || kind == source.GetKind()) {
			out.Items = append(out.Items, sourceView(view, source))
		}
	}
	return c.Reply(http.StatusOK, out)
}

// getSource serves GET on a source.
func (s *Triggers) getSource(c *rest.Request) error {
	view := c.View()
	source := view.Source(rest.SourceKey(c))
	if source == nil {
		return rest.NoSource(rest.SourceKey(c))
	}
	c.W.Header().Set("ETag", rest.RevisionTag(source.GetRevision()))
	return c.Reply(http.StatusOK, sourceView(view, source))
}

// putSource serves PUT on a source, which creates it or replaces its settings.
func (s *Triggers) putSource(c *rest.Request, in wire.SourceSpec) error {
	expected, err := rest.ExpectedRevision(c)
	if err != nil {
		return err
	}
	key := rest.SourceKey(c)
	deploy.KeepSource(c.Known(), &in, s.Control.View().Source(key))
	source, err := trigger.ParseSource(key, setting.StructOf(&in))
	if err != nil {
		return rest.BadRequest(err.Error())
	}
	// Its slot or consumer is named after its creation. The command must not have that, or a retry would differ.
	dated := proto.CloneOf(source)
	dated.CreatedUnixMs = s.Control.View().Source(key).GetCreatedUnixMs()
	dated.Incarnation = s.Control.View().Source(key).GetIncarnation()
	if err := s.checkFeed(c, s.Control.View(), nil, dated); err != nil {
		return err
	}
	revision, err := s.storeSource(c, source, expected)
	if err != nil {
		return err
	}
	if key.Kind == state.PostgresSource {
		if err := warnIfPaused(c, s.Connector.AwaitSource(c.R.Context(), key, revision)); err != nil {
			return rest.Error(http.StatusConflict, wire.CodeConflict, "the source is stored, but does not capture changes yet: "+err.Error()+"; see `covey status`")
		}
	}
	// Respond from the proposal, because the local state may lag.
	view := s.Control.View()
	now := s.Clock.Now().UTC()
	out := sourceView(view, source)
	out.Revision = revision
	out.Created = now
	out.Updated = now
	if old := view.Source(key); old != nil {
		out.Created = sourceView(view, old).Created
	}
	c.W.Header().Set("ETag", rest.RevisionTag(out.Revision))
	return c.Reply(http.StatusOK, out)
}

// storeSource returns the source's revision. A client may repeat a postgres source, to learn whether it
// captures. A new revision would restart the copier, and with it the wait for a slot.
func (s *Triggers) storeSource(c *rest.Request, source *clusterpb.Source, expected uint64) (uint64, error) {
	key := rest.SourceKey(c)
	view := s.Control.View()
	if old := view.Source(key); old != nil {
		if key.Kind == state.PostgresSource && expected == old.GetRevision() &&
			reflect.DeepEqual(sourceView(view, old).SourceSpec, sourceView(view, source).SourceSpec) {
			return expected, nil
		}
		deploy.KeepAWSSettings(old, source)
	}
	result, err := c.Propose(putCommand(c, source, expected))
	return result.GetRevision(), err
}

// deleteSource serves DELETE on a source, which also deletes its data. If it has
// triggers, the request needs ?triggers=true and deletes them too.
func (s *Triggers) deleteSource(c *rest.Request) error {
	key := rest.SourceKey(c)
	var err error
	if key.Kind == state.PostgresSource {
		err = deleteAndRelease(c, s.Connector, s.Control.View(), key.String(), func() error { return s.removeSource(c, key) })
	} else {
		err = s.removeSource(c, key)
	}
	if err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Triggers) removeSource(c *rest.Request, key state.SourceKey) error {
	before := s.Control.View()
	cmd := state.Delete(&clusterpb.Source{Kind: string(key.Kind), App: string(key.App), Name: key.Name})
	cmd.GetDelete().WithTriggers = withTriggers(c)
	if _, err := c.Propose(cmd); err != nil {
		return err
	}
	updateSubscriptions(c, s.Events, s.Logger, trigger.Follow(before, s.Control.View(), key.App))
	s.dropUploads(c.R.Context(), key)
	return nil
}

// dropUploads deletes the unfinished uploads of a deleted source, if it is a bucket.
func (s *Triggers) dropUploads(ctx context.Context, key state.SourceKey) {
	if key.Kind == state.BucketSource {
		uploads := events.Name(events.KindUpload, string(key.App), key.Name) + "/"
		if err := s.Storage.Drop(ctx, string(key.App), func(name string) bool { return strings.HasPrefix(events.Plain(name)+"/", uploads) }); err != nil {
			s.Logger.Warn().Err(err).Msg("the bucket's unfinished uploads stay until they expire")
		}
	}
}
