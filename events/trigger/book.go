package trigger

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// Bindings looks definitions up in the newest view. Safe for concurrent use.
type Bindings struct {
	view func() *state.View
	page atomic.Pointer[cache]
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

// NewBook returns a Book that reads what view returns.
func NewBook(view func() *state.View) *Bindings { return &Bindings{view: view} }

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
func trigger(view *state.View, queue string) (t *clusterpb.Trigger, kind events.Kind) {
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
		return state.DefaultAsync(fn), kind
	}
	return nil, kind
}

// Rule returns how a queue is worked off, or nil if this node does not know. It is
// dispatch.Config.Rules.
func (b *Bindings) Rule(queue string) *dispatch.Rule {
	view := b.view()
	t, kind := trigger(view, queue)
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
	if to.Kind == dispatch.ToFunction {
		name, _, _ := strings.Cut(to.Name, ":")
		return b.view().Function(state.AppName(app), state.FunctionName(name)) != nil
	}
	return b.view().Source(state.SourceKey{Kind: state.SourceKind(to.Kind), App: state.AppName(app), Name: to.Name}) != nil
}

// Ordered tells whether a queue keeps all its messages in order. It is
// dispatch.Config.Ordered.
func (b *Bindings) Ordered(app, queue string) bool {
	return b.view().Source(state.SourceKey{Kind: state.QueueSource, App: state.AppName(app), Name: queue}).GetOrdered()
}
