package trigger

import (
	"context"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/setting"
)

// Kind describes one kind of event source.
type Kind struct {
	// Name is also the name of the setting that selects the kind.
	Name string
	// Summary and Example appear in help texts. Example is a value for that setting.
	Summary, Example string
	// Subscribes means that the source is a stream whose records are copied to each
	// trigger's own queue. Such records can be read again and replayed.
	Subscribes bool
	// NeedsConnection means that the events always come from another server, through a connection.
	NeedsConnection bool

	// source declares the settings of the source. It is nil if the kind has no source
	// that exists apart from its triggers.
	source func(*clusterpb.Source) setting.List
	// trigger declares the settings of a trigger and allocates the messages that hold
	// them. Without a source, the first setting must be the one that selects the kind.
	trigger func(*clusterpb.Trigger) setting.List

	// The remaining fields are optional.

	// produce creates the events of all triggers of the kind, until ctx is done; see [Producer].
	produce func(ctx context.Context, p Producer)
	// normalize runs after the settings are read and before the defaults are applied.
	normalize func(*clusterpb.Trigger)
	// validate checks rules that involve several settings.
	validate func(*clusterpb.Trigger) error
	// content returns an event as JSON, or nil to use the message's body.
	content func(resolved, *eventspb.Delivery) []byte
	// asserts is an attribute that the kind's producer writes into each message, whatever a sender says.
	asserts asserted.Name
	// label is dispatch.Rule.Label.
	label func(*eventspb.Message) (source, kind string)
	// lambda encodes a batch as AWS Lambda would. The default is EventBridge's format.
	lambda func(resolved, []*eventspb.Delivery) ([]byte, error)
	// google encodes an event as Google Cloud would. Without it, the kind lacks that format.
	google func(resolved, *eventspb.Delivery) (cloudevent.Event, error)
	// envelope encodes an event as one of AWS's services passes it to another. Only kinds with that setting have it.
	envelope func(resolved, *eventspb.Delivery) ([]byte, error)
	// lambdaID returns the ID that a Lambda function uses to report a failed event. The
	// default is the message's ID.
	lambdaID func(*eventspb.Delivery) string
}

// Kinds returns the kinds of triggers, in the order they are documented.
func Kinds() []Kind {
	return []Kind{
		queueKind(),
		topicKind(),
		busKind(),
		streamKind(),
		bucketKind(),
		tableKind(),
		kafkaKind(),
		jetstreamKind(),
		postgresKind(),
		scheduleKind(),
		routeKind(),
		asyncKind(),
	}
}

// SourceKinds returns the kinds whose sources users create.
func SourceKinds() []Kind {
	return append(slices.DeleteFunc(Kinds(), func(k Kind) bool { return !k.HasSource() }), outboxKind())
}

// Lookup returns the kind with the given name, or a zero Kind.
func Lookup(name string) Kind {
	if name == string(state.OutboxSource) {
		return outboxKind()
	}
	for _, k := range Kinds() {
		if k.Name == name {
			return k
		}
	}
	return Kind{}
}

// kindOf relies on each field of the oneof "from" being named after its kind.
func kindOf(t *clusterpb.Trigger) Kind {
	m := t.ProtoReflect()
	if from := m.WhichOneof(m.Descriptor().Oneofs().ByName("from")); from != nil && t.GetSource() == nil {
		return Lookup(string(from.Name()))
	}
	return Lookup(t.GetSource().GetKind())
}

// HasSource reports whether users create sources of this kind separately from triggers.
func (k Kind) HasSource() bool { return k.source != nil }

// Settings describes the settings of a trigger. The first one selects the kind.
func (k Kind) Settings() setting.List { return k.bind(new(clusterpb.Trigger)) }

// SourceSettings describes the settings of a source.
func (k Kind) SourceSettings() setting.List { return k.bindSource(new(clusterpb.Source)) }

// AllSettings describes the trigger settings of all kinds.
func AllSettings() setting.List { return union(Kinds(), Kind.Settings) }

// AllSourceSettings describes the source settings of all kinds.
func AllSourceSettings() setting.List { return union(SourceKinds(), Kind.SourceSettings) }

func union(kinds []Kind, settings func(Kind) setting.List) setting.List {
	var lists []setting.List
	for _, k := range kinds {
		lists = append(lists, settings(k))
	}
	return setting.Union(lists...)
}

// bind makes t a trigger of this kind and returns settings that point into it.
func (k Kind) bind(t *clusterpb.Trigger) setting.List {
	var list setting.List
	if k.HasSource() {
		ref := &clusterpb.SourceRef{Kind: k.Name, Name: t.GetSource().GetName()}
		t.From = &clusterpb.Trigger_Source{Source: ref}
		list = setting.List{{Name: k.Name, Value: &ref.Name, Validate: state.CheckSourceName, Help: "name of the " + k.Name + " source to take events from"}}
	}
	if k.trigger != nil {
		list = append(list, k.trigger(t)...)
	}
	if k.Subscribes {
		list = append(list, startSetting(t))
	}
	return append(list, commonSettings(t)...)
}

func (k Kind) bindSource(s *clusterpb.Source) setting.List {
	if !k.HasSource() {
		return nil
	}
	return append(k.source(s), descriptionSetting(&s.Description))
}
