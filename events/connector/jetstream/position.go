package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events/connector"
)

const (
	// watchInterval is how often a node compares positions, and so how old a checkpoint may be.
	watchInterval = 5 * time.Second
	// storeTimeout bounds a use of the checkpoint, during which the node does not pull.
	storeTimeout = 2 * time.Second
	// description marks the consumers whose settings are Covey's to change.
	description = "Managed by Covey"
)

// checkpoint is Covey's copy of a consumer's position. Its times are the server's, in nanoseconds.
type checkpoint struct {
	// Stream and Consumer are when they were created, and Newest is when the last message was stored.
	Stream, Consumer, Newest int64
	// Floor is the sequence up to which all messages are acknowledged.
	Floor uint64
	// Passed is the last sequence that was delivered or deleted. Deliveries counts the former, and
	// Holes the deleted messages that the stream still spans.
	Passed, Deliveries, Holes uint64
}

// attachment is a consumer, with what a node must know to use it.
type attachment struct {
	jetstream.Consumer
	config jetstream.ConsumerConfig
	// maxMessage is the size that a message can have.
	maxMessage int
	// checked is when the positions were compared, and reconnects counts those of conn until then.
	checked    time.Time
	conn       *nats.Conn
	reconnects uint64
}

func (a *attachment) stale(js jetstream.JetStream) bool {
	expired := a == nil || time.Since(a.checked) > watchInterval
	return expired || js.Conn() != a.conn || a.conn.Stats().Reconnects != a.reconnects
}

// attach returns the feed's consumer, which it may create if it is missing. It records what has
// happened since the checkpoint, in texts that are the same on every node, and then updates that.
func (c *client) attach(ctx context.Context, js jetstream.JetStream, f *connector.Feed, sink connector.Sink, create bool) (*attachment, error) {
	a := &attachment{conn: js.Conn(), reconnects: js.Conn().Stats().Reconnects}
	brief, cancel := context.WithTimeout(ctx, storeTimeout)
	stored, unread := sink.Checkpoint(brief) // first, so that the server cannot be behind it
	cancel()
	var saved checkpoint
	_ = json.Unmarshal(stored.Value, &saved) // there may be none
	ctx, cancel = context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, err := js.Stream(ctx, f.Remote)
	if err != nil {
		return nil, err
	}
	s := stream.CachedInfo()
	if a.Consumer, err = stream.Consumer(ctx, f.ServerGroup()); create && errors.Is(err, jetstream.ErrConsumerNotFound) {
		err = unread // without the checkpoint, a new consumer would repeat everything
	}
	if err != nil {
		return nil, err
	}
	var info *jetstream.ConsumerInfo
	if a.Consumer != nil {
		info = a.CachedInfo()
	}
	config := configOf(f)
	incidents := []error(nil)
	if saved.Stream != 0 {
		incidents = saved.compare(f, s, info, &config)
	} else if unread == nil && info != nil && info.Delivered.Consumer == 0 { // it has waited for a paused trigger
		incidents = checkpoint{Stream: s.Created.UnixNano(), Consumer: info.Created.UnixNano(), Passed: info.Delivered.Stream}.compare(f, s, info, &config)
	}
	for _, incident := range incidents {
		if err := sink.Incident(ctx, incident); err != nil {
			return nil, err
		}
	}
	if info == nil {
		if a.Consumer, err = put(ctx, stream.CreateConsumer, config); err != nil {
			return nil, err
		}
		info = a.CachedInfo()
	}
	if next := saved.advance(s, info); unread == nil && next != saved {
		stored.Value, _ = json.Marshal(next) // it has only numbers
		brief, cancel := context.WithTimeout(ctx, storeTimeout)
		_, _ = sink.Commit(brief, stored) // another node or a later round stores it
		cancel()
	}
	a.config = info.Config
	a.maxMessage = int(max(js.Conn().MaxPayload(), 1))
	a.checked = time.Now()
	if s.Config.MaxMsgSize > 0 {
		a.maxMessage = min(a.maxMessage, int(s.Config.MaxMsgSize))
	}
	if err := usable(f, info.Config); err != nil {
		return a, err
	}
	return a, c.permitted(ctx, js, f)
}

// compare returns what has happened since p. If the consumer is gone, which a nil info means, it
// sets where the next one starts.
func (p checkpoint) compare(f *connector.Feed, s *jetstream.StreamInfo, info *jetstream.ConsumerInfo, next *jetstream.ConsumerConfig) (incidents []error) {
	note := func(remedy, format string, args ...any) {
		incidents = append(incidents, connector.Explain(fmt.Errorf("stream %s: %s", f.Remote, fmt.Sprintf(format, args...)), remedy))
	}
	same := info != nil && info.Created.UnixNano() == p.Consumer
	next.DeliverPolicy = jetstream.DeliverAllPolicy
	next.OptStartTime = nil
	switch {
	case s.Created.UnixNano() != p.Stream && !same: // some servers change that time when they restart
		note("check whether the old one had messages that had not run", "it was replaced at %s by one that Covey now reads", s.Created.UTC().Format(time.RFC3339))
		return incidents
	case s.State.LastSeq < p.Floor:
		note("find out whether the server has lost messages or was restored, and "+connector.ExpectRepeats, "it went back behind sequence %d", p.Floor)
		next.DeliverPolicy = jetstream.DeliverByStartTimePolicy
		next.OptStartTime = new(time.Unix(0, p.Newest+1).UTC())
	case info == nil:
		note(connector.ExpectRepeats, "consumer %s was deleted after sequence %d, where Covey continues", f.ServerGroup(), p.Floor)
		next.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
		next.OptStartSeq = p.Floor + 1
	case info.Delivered.Stream < p.Floor && (!same || info.Delivered.Consumer < p.Deliveries):
		note("if it was replaced or the server was restored, "+connector.ExpectRepeats, "consumer %s went back behind sequence %d", f.ServerGroup(), p.Floor)
	case !same && info.Config.Description != description && info.Delivered.Stream > p.Passed+p.Holes+info.Delivered.Consumer:
		note("publish them again if they matter", "consumer %s was replaced by one that skips messages after sequence %d", f.ServerGroup(), p.Passed)
	}
	if s.Config.Retention == jetstream.WorkQueuePolicy { // it allows nothing else, and keeps no acknowledged message
		next.DeliverPolicy = jetstream.DeliverAllPolicy
		next.OptStartTime = nil
		next.OptStartSeq = 0
	}
	// The server moves a consumer past deleted messages, so only the number of deliveries shows them.
	skipped := info == nil && s.Config.Retention == jetstream.LimitsPolicy
	if same && info.Config.FilterSubject == "" && len(info.Config.FilterSubjects) == 0 && info.Delivered.Consumer >= p.Deliveries {
		skipped = max(info.Delivered.Stream+1, s.State.FirstSeq) > p.Passed+1+p.Holes+info.Delivered.Consumer-p.Deliveries
	}
	if skipped && s.State.FirstSeq > p.Passed+1 {
		note("publish them again if they matter, and raise the stream's limits", "messages between sequences %d and %d were deleted before they had run", p.Passed+1, s.State.FirstSeq-1)
	}
	return incidents
}

// advance returns the checkpoint that follows p.
func (p checkpoint) advance(s *jetstream.StreamInfo, info *jetstream.ConsumerInfo) checkpoint {
	next := checkpoint{
		Stream: s.Created.UnixNano(), Consumer: info.Created.UnixNano(), Newest: max(s.State.LastTime.UnixNano(), 0), Floor: info.AckFloor.Stream,
		Passed: max(info.Delivered.Stream+1, s.State.FirstSeq) - 1, Deliveries: info.Delivered.Consumer, Holes: uint64(max(s.State.NumDeleted, 0)),
	}
	if info.NumAckPending == 0 {
		next.Floor = info.Delivered.Stream
	} else if next.Stream == p.Stream && info.Delivered.Stream >= p.Floor {
		next.Floor = max(next.Floor, p.Floor) // a new consumer has no floor until its first acknowledgment
	}
	next.Floor = min(next.Floor, s.State.LastSeq) // the stream was read earlier, and Newest must cover the floor
	return next
}

// configOf returns the settings of a feed's first consumer.
func configOf(f *connector.Feed) jetstream.ConsumerConfig {
	config := jetstream.ConsumerConfig{
		Durable: f.ServerGroup(), Description: description, AckPolicy: jetstream.AckExplicitPolicy,
		AckWait: ackWait, MaxAckPending: cmp.Or(int(f.Trigger.GetMaxConcurrency()), maxPending),
	}
	if start := cmp.Or(f.Start(), time.Now().UnixMilli()); f.Source == nil && start > 1 {
		config.DeliverPolicy = jetstream.DeliverByStartTimePolicy
		config.OptStartTime = new(time.UnixMilli(start).UTC())
	}
	if f.Source.GetOrdered() {
		config.MaxAckPending = 1
	}
	return config
}

// put creates or updates a consumer, within the limits of the server, the account and the stream.
func put(ctx context.Context, do func(context.Context, jetstream.ConsumerConfig) (jetstream.Consumer, error), config jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	consumer, err := do(ctx, config)
	if codeOf(err) == codeWorkQueueStart && config.OptStartTime != nil { // it holds no processed messages for a restored trigger to skip
		config.DeliverPolicy = jetstream.DeliverAllPolicy
		config.OptStartTime = nil
		consumer, err = do(ctx, config)
	}
	if codeOf(err) == codeMaxAckPending {
		config.MaxAckPending = 0 // the server then chooses what it allows
		return do(ctx, config)
	}
	return consumer, err
}

// adjust gives a consumer of Covey's the trigger's current limit.
func adjust(ctx context.Context, js jetstream.JetStream, f *connector.Feed, config jetstream.ConsumerConfig) error {
	want := configOf(f).MaxAckPending
	if config.Description != description || config.MaxAckPending == want {
		return nil
	}
	config.MaxAckPending = want
	_, err := put(ctx, func(ctx context.Context, config jetstream.ConsumerConfig) (jetstream.Consumer, error) {
		return js.UpdateConsumer(ctx, f.Remote, config)
	}, config)
	return err
}

// usable refuses a consumer that would lose messages.
func usable(f *connector.Feed, config jetstream.ConsumerConfig) error {
	givesUpEarly := config.MaxDeliver > 0 && config.MaxDeliver < int(attemptsOf(f.Trigger.GetRetry()))
	if config.AckPolicy != jetstream.AckExplicitPolicy || config.HeadersOnly || givesUpEarly {
		return connector.Explain(fmt.Errorf("consumer %s would drop messages or their payloads", f.ServerGroup()),
			"it needs explicit acknowledgments, whole messages, and a max_deliver of -1 or at least the trigger's attempts")
	}
	return nil
}
