package hostcall

import (
	"context"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// send publishes an event to a queue, topic, bus or stream.
func (s *Server) send(ctx context.Context, r *request) (*plugins.HostReply, error) {
	delay, err := r.millis(frame.OptionDelay, -1) // -1 selects the queue's default
	if err != nil {
		return nil, err
	}
	// A function must not be able to forge the caller, depth or trace.
	cause := r.cause()
	attributes := asserted.Escape(r.attributes, func(name string) bool { return cause[name] != "" })
	e := publish.Event{ContentType: r.ContentType, Attributes: attributes, Body: r.Body, Delay: delay}
	// Only work that Covey runs inherits the group. A message that no trigger takes would keep its group from ever finishing.
	builtIn := r.on.Kind == string(state.QueueSource) && r.in.GetConnection() == ""
	if builtIn && s.cfg.View().QueueTrigger(state.AppName(r.on.App), r.on.Name) != nil {
		e.Group = r.inheritedGroup()
	}
	options, err := r.callOptions()
	if err != nil {
		return nil, err
	}
	if err := submission.ApplyToEvent(&e, options); err != nil {
		return nil, err
	}
	receipts, err := s.cfg.Publisher.Publish(ctx, r.source(), e)
	if err != nil {
		return nil, err
	}
	return newReply(frame.OptionID, receipts[0].GetId(), frame.OptionPosition, decimal(receipts[0].GetSeq())), nil
}
