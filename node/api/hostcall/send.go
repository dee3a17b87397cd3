package hostcall

import (
	"context"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// source parses a target of the form KIND/NAME[/REST].
func (r *request) source(kinds ...state.SourceKind) (key state.SourceKey, rest string, err error) {
	kind, name, _ := strings.Cut(r.Target, "/")
	name, rest, _ = strings.Cut(name, "/")
	if !slices.Contains(kinds, state.SourceKind(kind)) || name == "" {
		return key, "", problem(frame.ErrorInvalid, "%s takes KIND/NAME with one of the kinds %v, not %q", r.Op, kinds, r.Target)
	}
	return state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(r.caller.App), Name: name}, rest, nil
}

// send publishes an event to a queue, topic, bus or stream.
func (s *Server) send(ctx context.Context, r *request) (*plugins.HostReply, error) {
	to, rest, err := r.source(state.QueueSource, state.TopicSource, state.BusSource, state.StreamSource)
	if err != nil {
		return nil, err
	}
	if rest != "" {
		return nil, problem(frame.ErrorInvalid, "a function can only reach sources in its own app %s, and a source name cannot contain a slash", r.caller.App)
	}
	delay, err := r.millis(frame.OptionDelay, -1) // -1 selects the queue's default
	if err != nil {
		return nil, err
	}
	// A function must not be able to forge the caller, depth or trace.
	for name := range r.cause() {
		delete(r.attributes, name)
	}
	receipts, err := s.cfg.Publisher.Publish(ctx, to, publish.Event{
		Key: r.options[frame.OptionKey], ContentType: r.ContentType, Attributes: r.attributes, Body: r.Body,
		Delay: delay, Dedup: r.options[frame.OptionDedup],
	})
	if err != nil {
		return nil, err
	}
	return newReply(frame.OptionID, receipts[0].GetId(), frame.OptionPosition, decimal(receipts[0].GetSeq())), nil
}
