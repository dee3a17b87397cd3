package trigger

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/pattern"
	"github.com/covey-dev/covey/events/schema"
)

// KeepResults is how long the outcome of an asynchronous call can be asked for.
const KeepResults = 24 * time.Hour

// newBinding makes a trigger ready for use.
func newBinding(t *clusterpb.Trigger) *binding {
	r := t.GetRetry()
	b := &binding{rule: &dispatch.Rule{
		App: t.GetApp(), Function: t.GetFunction(), Qualifier: t.GetQualifier(), Partial: t.GetAsync() == nil,
		Retry: dispatch.Retry{
			Attempts: int(r.GetAttempts()), Least: millis(r.GetLeastMs()), Most: millis(r.GetMostMs()), MaxAge: millis(r.GetMaxAgeMs()),
		},
		OnSuccess: destination(t.GetOnSuccess()), OnFailure: destination(t.GetOnFailure()),
	}}
	if t.GetSchema() != "" {
		s, err := schema.Compile([]byte(t.GetSchema()))
		if err != nil {
			return &binding{err: fmt.Errorf("schema of trigger %s/%s: %w", t.GetApp(), t.GetName(), err)}
		}
		b.rule.Check = func(m *eventspb.Message) error {
			body, _ := content(t, m)
			return s.Validate(body)
		}
	}
	if t.GetAsync() != nil {
		b.rule.KeepResult = KeepResults
		return b
	}
	b.rule.Payload, b.rule.Identify = payloadOf(t), identifierOf(t)
	accept, err := filter(t)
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
func filter(t *clusterpb.Trigger) (func(*eventspb.Message) bool, error) {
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
