package trigger

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
)

// input is a setting.Input that holds values as they are written on the command line.
type input map[string]string

func (in input) Has(s setting.Setting) bool   { return in[s.Name] != "" }
func (in input) Read(s setting.Setting) error { return s.Set(in[s.Name]) }
func (input) Spell(s setting.Setting) string  { return s.Name }

func TestEveryKindAcceptsItsExampleAndDefaults(t *testing.T) {
	t.Parallel()
	for _, k := range Kinds() {
		parsed, err := Parse("shop", "t", "f", input{k.Name: k.Example})
		if err != nil || kindOf(parsed).Name != k.Name {
			t.Fatalf("%s: got %v, %v", k.Name, parsed, err)
		}
		if k.HasSource() != slices.Contains(state.SourceKinds(), state.SourceKind(k.Name)) {
			t.Errorf("%s: HasSource disagrees with state.SourceKinds", k.Name)
		}
		for _, s := range append(Values(parsed), SourceValues(SourceWithDefaults(&clusterpb.Source{Kind: k.Name}))...) {
			if err := s.Check(); err != nil || s.Default != "" && fmt.Sprint(s.Get()) != s.Default {
				t.Errorf("%s: %s is %v (%v), want %s", k.Name, s.Name, s.Get(), err, s.Default)
			}
		}
	}
}

func TestInvalidTriggersAreRejected(t *testing.T) {
	t.Parallel()
	for want, in := range map[string]input{
		"batch: must be at most 10000":  {"queue": "q", "batch": "10001"},
		"window: must be at most 5m":    {"queue": "q", "batch": "2", "window": "1h"},
		"less than the minimum":         {"queue": "q", "maxBackoff": "1ms"},
		`did you mean "lambda"?`:        {"queue": "q", "format": "lamda"},
		"start does not apply to queue": {"queue": "q", "start": "all"},
		"onFailure: ":                   {"queue": "q", "onFailure": "table/t"},
		"no password":                   {"queue": "q", "onFailure": "https://a:b@example.org"},
		"the limit is 65536":            {"queue": "q", "pattern": strings.Repeat("1", 65537)},
		"changes: unknown value":        {"table": "t", "changes": "created,moved"},
		"misfire: unknown value":        {"schedule": "rate(1 hour)", "misfire": "never"},
		"input: must be valid JSON":     {"schedule": "rate(1 hour)", "input": "{"},
		"Mars":                          {"schedule": "rate(1 hour)", "zone": "Mars/Base"},
		"auth: unknown value":           {"route": "/", "auth": "anyone"},
		"must be used together":         {"route": "/", "auth": "webhook"},
		"must be at least 200":          {"route": "/", "responseStatus": "99"},
		"the limit is 64":               {"route": "/", "cors": strings.Repeat("a,", 64)},
		"async must not be":             {"async": "false"},
	} {
		if _, err := Parse("shop", "t", "f", in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestInvalidSourcesAreRejected(t *testing.T) {
	t.Parallel()
	for kind, in := range map[state.SourceKind]input{
		"queue": {"retention": "1h"}, "topic": {"ordered": "true"}, "bucket": {"itemTTL": "1h"}, "stream": {"retention": "1ms"}, "route": {},
	} {
		if _, err := ParseSource(state.SourceKey{Kind: kind, App: "shop", Name: "s"}, in); err == nil {
			t.Errorf("a %s accepts %v", kind, in)
		}
	}
}

func TestWarningsListMissingResources(t *testing.T) {
	t.Parallel()
	view := state.New().View()
	hook := &clusterpb.Trigger{App: "shop", OnSuccess: &clusterpb.Destination{Kind: "url", Name: "https://x.example"}, OnFailure: &clusterpb.Destination{Kind: "function", Name: "f:live"}}
	if got := Warnings(view, hook); len(got) != 1 || got[0] != "on_failure: there is no function f:live yet" {
		t.Errorf("warnings %q", got)
	}
}
