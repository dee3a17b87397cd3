package manifest

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger/definition"
	"github.com/covey-dev/covey/node/client/wire"
)

// The readers of this file read into something else than the manifest, which the readers
// of fields.go are indifferent to: they ask where the value goes.

func textTo(to *string) reader { return text(func(*Manifest) *string { return to }, nil) }
func truthTo(to *bool) reader  { return truth(func(*Manifest) *bool { return to }) }
func countTo(to *uint32) reader {
	return count(1, func(*Manifest) *uint32 { return to })
}

func listTo(to *[]string) reader {
	return list(func(*Manifest) *[]string { return to })
}

func millisTo(to *uint64) reader {
	return func(p *parser, value *yaml.Node) error {
		var d time.Duration
		err := duration(func(*Manifest) *time.Duration { return &d })(p, value)
		*to = uint64(d.Milliseconds())
		return err
	}
}

// documentTo reads YAML that stands for JSON.
func documentTo(to *json.RawMessage) reader {
	return func(_ *parser, value *yaml.Node) error {
		var v any
		if err := value.Decode(&v); err != nil {
			return err
		}
		raw, err := json.Marshal(v)
		if err != nil {
			return fmt.Errorf("is no JSON: %w", err)
		}
		*to = raw
		return nil
	}
}

// declared is a trigger while it is read: what the file says flat and the API nested.
type declared struct {
	wire.TriggerSpec
	alias   string
	retry   wire.Retry
	webhook wire.Webhook
	origins []string
}

// triggerFields are the keys of a trigger.
func triggerFields(t *declared) map[string]reader {
	return map[string]reader{
		"queue": textTo(&t.Queue), "topic": textTo(&t.Topic), "bus": textTo(&t.Bus), "stream": textTo(&t.Stream),
		"bucket": textTo(&t.Bucket), "table": textTo(&t.Table),
		"schedule": textTo(&t.Schedule), "route": textTo(&t.Route), "async": truthTo(&t.Async),

		"alias": textTo(&t.alias), "description": textTo(&t.Description), "disabled": truthTo(&t.Disabled),
		"zone": textTo(&t.Zone), "jitter": millisTo(&t.JitterMS), "misfire": textTo(&t.Misfire),
		"noOverlap": truthTo(&t.NoOverlap), "input": textTo(&t.Input),
		"auth": textTo(&t.Auth), "cors": listTo(&t.origins),
		"webhook": textTo(&t.webhook.Scheme), "secret": listTo(&t.webhook.Secrets), "webhookHeader": textTo(&t.webhook.Header),
		"pattern": documentTo(&t.Pattern), "schema": documentTo(&t.Schema),
		"prefix": textTo(&t.Prefix), "suffix": textTo(&t.Suffix), "changes": listTo(&t.Changes), "start": textTo(&t.Start),
		"format": textTo(&t.Format), "batch": countTo(&t.Batch), "window": millisTo(&t.WindowMS), "inFlight": countTo(&t.InFlight),
		"attempts": countTo(&t.retry.Attempts), "leastPause": millisTo(&t.retry.LeastMS), "mostPause": millisTo(&t.retry.MostMS),
		"maxAge": millisTo(&t.retry.MaxAgeMS), "onSuccess": textTo(&t.OnSuccess), "onFailure": textTo(&t.OnFailure),
	}
}

// spec gives a trigger the API's form. The function's name is not known here.
func (t *declared) spec() wire.TriggerSpec {
	s := t.TriggerSpec
	if t.alias != "" {
		s.Function = ":" + t.alias
	}
	if t.retry != (wire.Retry{}) {
		s.Retry = &t.retry
	}
	if t.webhook.Scheme != "" || t.webhook.Header != "" || len(t.webhook.Secrets) > 0 {
		s.Webhook = &t.webhook
	}
	if len(t.origins) > 0 {
		s.CORS = &wire.CORS{Origins: t.origins}
	}
	return s
}

// entries reads a mapping of names to mappings whose keys are known.
func (p *parser) entries(value *yaml.Node, what string, entry func(name string) (map[string]reader, func() error)) {
	p.mapping(value, "this", func(key, value *yaml.Node) {
		read, done := entry(key.Value)
		before := len(p.problems)
		p.mapping(value, what+" "+key.Value, func(field, value *yaml.Node) {
			one := read[field.Value]
			switch {
			case one == nil:
				p.bad(field, "%s %s: unknown key %q%s", what, key.Value, field.Value, nearest(field.Value, slices.Sorted(maps.Keys(read))))
			case value.ShortTag() == "!!null":
				p.bad(field, "%s %s: %s has no value: give one or delete the line", what, key.Value, field.Value)
			default:
				if err := one(p, value); err != nil {
					p.bad(value, "%s %s: %s: %v", what, key.Value, field.Value, err)
				}
			}
		})
		if len(p.problems) > before {
			return // what follows would complain of the same
		}
		if err := done(); err != nil {
			p.bad(key, "%s %s: %v", what, key.Value, err)
		}
	})
}

// readTriggers reads what the function runs because of.
func readTriggers(p *parser, value *yaml.Node) error {
	p.m.Triggers = map[string]wire.TriggerSpec{}
	p.entries(value, "trigger", func(name string) (map[string]reader, func() error) {
		t := &declared{}
		return triggerFields(t), func() error {
			spec := t.spec()
			p.m.Triggers[name] = spec
			// Any name does: the function's own comes with the deploy.
			spec.Function = "function" + spec.Function
			_, err := definition.Parse(string(state.DefaultApp), name, &spec)
			return errors.Join(state.CheckSourceName(name), err)
		}
	})
	return nil
}

// readSources reads the settings of sources, by KIND/NAME. Those that triggers name and
// this does not are made with the defaults.
func readSources(p *parser, value *yaml.Node) error {
	p.m.Sources = map[string]wire.SourceSpec{}
	p.entries(value, "source", func(name string) (map[string]reader, func() error) {
		s := &wire.SourceSpec{}
		read := map[string]reader{
			"description": textTo(&s.Description), "keep": millisTo(&s.KeepMS), "ttl": millisTo(&s.TTLMS), "ordered": truthTo(&s.Ordered),
			"delay": millisTo(&s.DelayMS), "lease": millisTo(&s.LeaseMS), "receives": countTo(&s.Receives),
		}
		return read, func() error {
			kind, rest, _ := strings.Cut(name, "/")
			p.m.Sources[name] = *s
			if !slices.Contains(state.SourceKinds(), state.SourceKind(kind)) {
				return errors.New("the name must be queue/, topic/, bus/, stream/, bucket/ or table/NAME")
			}
			return state.CheckSourceName(rest)
		}
	})
	return nil
}
