package trigger

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/pattern"
	"github.com/covey-dev/covey/events/schema"
)

// Bindings looks definitions up in the newest view. Safe for concurrent use.
type Bindings struct {
	view  func() *state.View
	page  atomic.Pointer[cache]
	async *clusterpb.Trigger // see defaultAsync
}

// cache holds what was made of triggers, until a source or a trigger changes.
type cache struct {
	view     *state.View
	bindings sync.Map // *clusterpb.Trigger → *binding
}

// binding is a trigger, ready for use.
type binding struct {
	rule   *dispatch.Rule
	accept func(*eventspb.Message) bool // nil accepts all
	// err says what this node cannot read in the definition: one of a newer release.
	err error
}

// NewBindings returns Bindings that read the current view.
func NewBindings(view func() *state.View) *Bindings {
	return &Bindings{view: view, async: defaultAsync()}
}

// open returns the page that fits a view.
func (b *Bindings) open(view *state.View) *cache {
	p := b.page.Load()
	if p == nil || !p.view.SameTriggers(view) {
		p = &cache{view: view}
		b.page.Store(p) // a lost race costs one more page
	}
	return p
}

// bind makes a trigger ready, or finds it so.
func (b *Bindings) bind(view *state.View, t *clusterpb.Trigger) *binding {
	p := b.open(view)
	if found, ok := p.bindings.Load(t); ok {
		return found.(*binding)
	}
	found, _ := p.bindings.LoadOrStore(t, newBinding(t))
	return found.(*binding)
}

// trigger returns the trigger that works a queue off, and whether its kind of queue needs
// one that people made.
func (b *Bindings) trigger(view *state.View, queue string) (t *clusterpb.Trigger, kind events.Kind) {
	kind, app, name, err := events.Split(queue)
	if err != nil {
		return nil, ""
	}
	switch kind {
	case events.KindQueue:
		return view.QueueTrigger(state.AppName(app), name), kind
	case events.KindTrigger:
		return view.Trigger(state.AppName(app), name), kind
	case events.KindAsync:
		fn := state.FunctionKey{App: state.AppName(app), Name: state.FunctionName(name)}
		if t := view.AsyncTrigger(fn); t != nil {
			return t, kind
		}
		t := proto.CloneOf(b.async)
		t.App, t.Function = app, name
		return t, kind
	}
	return nil, kind
}

// Rule returns how a queue is worked off, or nil if this node does not know. It is
// dispatch.Config.Rules.
func (b *Bindings) Rule(queue string) *dispatch.Rule {
	view := b.view()
	t, kind := b.trigger(view, queue)
	if t == nil {
		return nil
	}
	if kind == events.KindAsync && t.GetName() == "" {
		return newBinding(t).rule // made for this call, so it is not kept
	}
	return b.bind(view, t).rule
}

// Exists tells whether an app has a destination. It is dispatch.Config.Exists.
func (b *Bindings) Exists(app string, to dispatch.Destination) bool {
	return destinationExists(b.view(), state.AppName(app), &clusterpb.Destination{Kind: to.Kind, Name: to.Name})
}

// Ordered tells whether a queue keeps all its messages in order. It is
// dispatch.Config.Ordered.
func (b *Bindings) Ordered(app, queue string) bool {
	return b.view().Source(state.SourceKey{Kind: state.QueueSource, App: state.AppName(app), Name: queue}).GetOrdered()
}

// KeepResults is how long the outcome of an asynchronous call can be asked for.
const KeepResults = 24 * time.Hour

// newBinding makes a trigger ready for use.
func newBinding(t *clusterpb.Trigger) *binding {
	r := t.GetRetry()
	b := &binding{rule: &dispatch.Rule{
		App: t.GetApp(), Function: t.GetFunction(), Qualifier: t.GetQualifier(), Partial: t.GetAsync() == nil,
		Retry: dispatch.Retry{
			Attempts: int(r.GetAttempts()), Least: millis(r.GetMinBackoffMs()), Most: millis(r.GetMaxBackoffMs()), MaxAge: millis(r.GetMaxAgeMs()),
		},
		OnSuccess: destination(t.GetOnSuccess()), OnFailure: destination(t.GetOnFailure()),
	}}
	if t.GetSchema() != "" {
		s, err := schema.Compile([]byte(t.GetSchema()))
		if err != nil {
			return &binding{err: fmt.Errorf("schema of trigger %s/%s: %w", t.GetApp(), t.GetName(), err)}
		}
		source := resolve(t)
		b.rule.Check = func(m *eventspb.Message) error {
			body, _ := content(source, m)
			return s.Validate(body)
		}
	}
	if t.GetAsync() != nil {
		b.rule.KeepResult = KeepResults
		return b
	}
	source := resolve(t)
	b.rule.Payload = payloadOf(source)
	if t.GetFormat() == "lambda" {
		b.rule.Identify = source.kind.lambdaID
	}
	accept, err := filter(source)
	if err != nil {
		return &binding{err: err} // nobody here can say whom the events are for
	}
	b.accept, b.rule.Wants = accept, accept
	return b
}

func destination(d *clusterpb.Destination) *dispatch.Destination {
	if d == nil {
		return nil
	}
	return &dispatch.Destination{Kind: d.GetKind(), Name: d.GetName()}
}

// filter returns which events a trigger wants, or nil for all. It always answers the same
// for the same event, but for one thing: of a content that lies in the blob store it knows
// nothing, and lets the event pass. Whoever has fetched the content asks again.
func filter(t resolved) (func(*eventspb.Message) bool, error) {
	var tests []func(*eventspb.Message) bool
	if t.GetPrefix() != "" || t.GetSuffix() != "" {
		tests = append(tests, func(m *eventspb.Message) bool {
			return strings.HasPrefix(m.GetKey(), t.GetPrefix()) && strings.HasSuffix(m.GetKey(), t.GetSuffix())
		})
	}
	if len(t.GetChanges()) > 0 {
		tests = append(tests, func(m *eventspb.Message) bool {
			c := changeOf(m)
			return c == nil || slices.Contains(t.GetChanges(), what(c))
		})
	}
	if text := t.GetPattern(); text != "" {
		p, err := pattern.Parse([]byte(text))
		if err != nil {
			return nil, fmt.Errorf("pattern of trigger %s/%s: %w", t.GetApp(), t.GetName(), err)
		}
		tests = append(tests, func(m *eventspb.Message) bool {
			if m.GetBlob() != "" && len(m.GetBody()) == 0 {
				return true
			}
			doc, err := document(t, m)
			return err == nil && p.Match(doc)
		})
	}
	if len(tests) == 0 {
		return nil, nil
	}
	return func(m *eventspb.Message) bool {
		for _, test := range tests {
			if !test(m) {
				return false
			}
		}
		return true
	}, nil
}
