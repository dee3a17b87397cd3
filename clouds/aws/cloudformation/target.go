package cloudformation

import (
	"fmt"
	"strings"

	"github.com/covey-dev/covey/internal/arn"
)

// target is a function, a source, a connection or a secret of the app.
type target struct{ kind, name string }

func (to target) String() string { return to.kind + "/" + to.name }

// service describes the ARNs of one kind of target.
type service struct{ kind, name, prefix string }

func services() []service {
	return []service{
		{"function", "lambda", "function:"},
		{"queue", "sqs", ""},
		{"topic", "sns", ""},
		{"bus", "events", "event-bus/"},
		{"stream", "kinesis", "stream/"},
		{"table", "dynamodb", "table/"},
		{"bucket", "s3", ""},
		{"secret", "secretsmanager", "secret:"},
		{"parameter", "ssm", "parameter/"},
	}
}

func (to target) arn() string {
	for _, s := range services() {
		if s.kind == to.kind {
			return arn.New(s.name, s.prefix+to.name)
		}
	}
	return ""
}

// parseTarget reads an ARN, the URL of a queue, or the bare name of a given kind.
func parseTarget(text, bare string) (_ target, ok bool) {
	if hasHole(text) || text == "" {
		return target{}, false
	} else if name, isURL := strings.CutPrefix(text, queueURL); isURL {
		return target{"queue", name}, true
	} else if !strings.HasPrefix(text, "arn:") {
		name, _, _ := strings.Cut(text, ":")
		return target{bare, name}, bare != ""
	}
	for _, s := range services() {
		_, rest, isService := arn.Parse(text, s.name)
		name, isKind := strings.CutPrefix(rest, s.prefix)
		if isService && isKind {
			name, _, _ = strings.Cut(name, "/")
			name, _, _ = strings.Cut(name, ":")
			return target{s.kind, name}, true
		}
	}
	return target{}, false
}

// targetOf returns what a node names, which must be of one of the kinds. A bare name is of the first.
// If Covey has no such thing, it leaves out the owner.
func (t *translator) targetOf(n, owner *node, kinds ...string) (_ target, ok bool) {
	text := n.symbolic()
	for _, h := range t.holesIn(text) {
		if h.resource == nil {
			t.demand(n, h)
		}
	}
	to, ok := parseTarget(text, kinds[0])
	for _, kind := range kinds {
		if !ok || to.kind != kind {
			continue
		}
		if kind == "function" && t.function(to.name) == nil {
			t.leaveOut(owner, "the function %s is not among those imported; import its template too", to.name)
			return to, false
		}
		if region := regionOf(text); region != "" && region != arn.Region {
			t.note(Differs, n, "a cluster has one region, so this means its own %s, not one in %s", to, region)
		}
		t.useSource(n, to)
		return to, true
	}
	what := fmt.Sprintf("%q", t.describeHoles(text))
	if r := n.referent(); r != nil {
		what = fmt.Sprintf("%s (%s)", r.id, r.typeName)
	}
	t.leaveOut(owner, "Covey cannot connect it to %s, but only to a %s; let a function do that work", what, strings.Join(kinds, ", "))
	return to, false
}

// regionOf returns the region of an ARN, or "".
func regionOf(text string) string {
	if parts := strings.SplitN(text, ":", 5); len(parts) == 5 && parts[0] == "arn" {
		return parts[3]
	}
	return ""
}

// useSource adds a source that the templates use, but do not define.
func (t *translator) useSource(n *node, to target) {
	if to.kind == "function" || t.sources[to.String()] != nil {
		return
	}
	t.sources[to.String()] = new(mapping)
	if to != defaultBus {
		t.note(Differs, n, "no template defines %s, so the deploy creates it empty and with default settings; import its template too", to)
	}
}

var defaultBus = target{"bus", "default"}
