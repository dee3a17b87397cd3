package definition

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/pattern"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/schema"
	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/events/webhook"
	"github.com/covey-dev/covey/node/client/wire"
)

// The words of [wire.TriggerSpec.Start].
const (
	startNow = "now"
	startAll = "all"
)

// Parse reads a trigger and fills in the defaults. The error names every mistake.
func Parse(app, name string, spec *wire.TriggerSpec) (*clusterpb.Trigger, error) {
	p := &parser{spec: spec}
	t := &clusterpb.Trigger{
		App: app, Name: name, Description: spec.Description, Disabled: spec.Disabled,
		Prefix: spec.Prefix, Suffix: spec.Suffix, Changes: spec.Changes,
		Format: spec.Format, Batch: spec.Batch, WindowMs: spec.WindowMS, InFlight: spec.InFlight,
		OnSuccess: p.destination("on_success", spec.OnSuccess), OnFailure: p.destination("on_failure", spec.OnFailure),
	}
	t.Function, t.Qualifier, _ = strings.Cut(spec.Function, ":")
	if r := spec.Retry; r != nil {
		t.Retry = &clusterpb.Retry{Attempts: r.Attempts, LeastMs: r.LeastMS, MostMs: r.MostMS, MaxAgeMs: r.MaxAgeMS}
	}
	p.from(t)
	p.fits(t)
	t.Pattern, t.Schema = p.document("pattern", spec.Pattern), p.document("schema", spec.Schema)
	p.means(t)
	if t.GetPattern() != "" {
		p.add("pattern", checkPattern([]byte(t.GetPattern())))
	}
	var err error
	t.StartUnixMs, err = ParseStart(spec.Start)
	p.add("start", err)
	return state.TriggerWithDefaults(t), errors.Join(p.errs...)
}

// envelope are the fields that every event has when a pattern is matched against it.
var envelope = []string{"version", "id", "detail-type", "source", "account", "time", "region", "resources", "detail"}

// checkPattern also refuses a pattern that no event could match because it looks for the
// content beside "detail", an easy mistake that nothing else would tell of.
func checkPattern(text []byte) error {
	if _, err := pattern.Parse(text); err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name != "$or" && !slices.Contains(envelope, name) {
			return fmt.Errorf(`an event has no field %q: its content is below "detail", as in {"detail": {%q: …}}`, name, name)
		}
	}
	return nil
}

// parser collects what is wrong.
type parser struct {
	spec *wire.TriggerSpec
	errs []error
}

func (p *parser) add(field string, err error) {
	if err != nil {
		p.errs = append(p.errs, fmt.Errorf("%s: %w", field, err))
	}
}

func (p *parser) bad(format string, args ...any) {
	p.errs = append(p.errs, fmt.Errorf(format, args...))
}

// sourcesOf are the fields that name a source, by its kind.
func sourcesOf(spec *wire.TriggerSpec) map[state.SourceKind]*string {
	return map[state.SourceKind]*string{
		state.QueueSource: &spec.Queue, state.TopicSource: &spec.Topic, state.BusSource: &spec.Bus,
		state.StreamSource: &spec.Stream, state.BucketSource: &spec.Bucket, state.TableSource: &spec.Table,
	}
}

// from finds the one place where the events come from.
func (p *parser) from(t *clusterpb.Trigger) {
	var found []string
	fields := sourcesOf(p.spec)
	for _, kind := range state.SourceKinds() {
		if name := *fields[kind]; name != "" {
			found = append(found, string(kind))
			t.From = &clusterpb.Trigger_Source{Source: &clusterpb.SourceRef{Kind: string(kind), Name: name}}
		}
	}
	if p.spec.Schedule != "" {
		found = append(found, "schedule")
		t.From = &clusterpb.Trigger_Schedule{Schedule: p.schedule()}
	}
	if p.spec.Route != "" {
		found = append(found, "route")
		t.From = &clusterpb.Trigger_Route{Route: p.route()}
	}
	if p.spec.Async {
		found = append(found, "async")
		t.From = &clusterpb.Trigger_Async{Async: new(clusterpb.AsyncCalls)}
	}
	switch len(found) {
	case 0:
		p.bad("nothing says where the events come from: name a queue, topic, bus, stream, bucket, table, schedule or route, or async")
	case 1:
	default:
		p.bad("%s: a trigger has one place where its events come from", strings.Join(found, " and "))
	}
}

func (p *parser) schedule() *clusterpb.Schedule {
	s := p.spec
	return &clusterpb.Schedule{
		Expression: s.Schedule, Zone: s.Zone, JitterMs: s.JitterMS, Misfire: s.Misfire, NoOverlap: s.NoOverlap, Input: s.Input,
	}
}

func (p *parser) route() *clusterpb.Route {
	s := p.spec
	r := &clusterpb.Route{Path: s.Route, Auth: s.Auth}
	if method, path, ok := strings.Cut(s.Route, " "); ok {
		r.Method, r.Path = strings.ToUpper(method), strings.TrimSpace(path)
	}
	if w := s.Webhook; w != nil {
		r.Webhook = &clusterpb.Webhook{Scheme: w.Scheme, Secrets: w.Secrets, Header: w.Header}
		if r.GetAuth() == "" {
			r.Auth = "webhook"
		}
	}
	if c := s.CORS; c != nil {
		r.Cors = &clusterpb.Cors{
			Origins: c.Origins, Methods: c.Methods, Headers: c.Headers, Expose: c.Expose, Credentials: c.Credentials, MaxAgeS: c.MaxAgeSeconds,
		}
	}
	if a := s.Response; a != nil {
		if s.Webhook != nil {
			p.bad("webhook: an answer that is always the same needs no signature: leave webhook or response out")
		}
		r.Response = &clusterpb.StaticResponse{Status: a.Status, Headers: a.Headers, Body: a.Body}
	}
	return r
}

// means checks what only the packages know that will read it.
func (p *parser) means(t *clusterpb.Trigger) {
	if t.GetSchema() != "" {
		_, err := schema.Compile([]byte(t.GetSchema()))
		p.add("schema", err)
	}
	if s := t.GetSchedule(); s != nil {
		if s.GetInput() != "" && !json.Valid([]byte(s.GetInput())) {
			p.bad("input: %q is not JSON, which the function gets", s.GetInput())
		}
		if _, err := cron.Parse(s.GetExpression(), s.GetZone()); err != nil {
			p.errs = append(p.errs, err)
		}
	}
	r := t.GetRoute()
	if r == nil {
		return
	}
	if _, err := route.New([]route.Route{RouteOf(t)}, CORSOf(r)); err != nil {
		p.errs = append(p.errs, err)
	}
	if w := r.GetWebhook(); w != nil {
		// The names stand in for the secrets, which may come with a later version.
		_, err := webhook.New(webhook.Config{Scheme: webhook.Scheme(w.GetScheme()), Header: w.GetHeader(), Secrets: w.GetSecrets()})
		if err != nil {
			p.errs = append(p.errs, err)
		}
	}
}

// RouteOf returns a trigger as package route has it. The target is the trigger's name.
func RouteOf(t *clusterpb.Trigger) route.Route {
	r := t.GetRoute()
	out := route.Route{Method: r.GetMethod(), Path: r.GetPath(), Target: t.GetName()}
	if a := r.GetResponse(); a != nil {
		out.Static = &route.Static{Status: int(a.GetStatus()), Header: http.Header{}, Body: []byte(a.GetBody())}
		for name, value := range a.GetHeaders() {
			out.Static.Header.Set(name, value)
		}
	}
	return out
}

// CORSOf returns what other sites may do with a route, or nil.
func CORSOf(r *clusterpb.Route) *route.CORS {
	c := r.GetCors()
	if c == nil {
		return nil
	}
	return &route.CORS{
		Origins: c.GetOrigins(), Methods: c.GetMethods(), Headers: c.GetHeaders(), Expose: c.GetExpose(),
		Credentials: c.GetCredentials(), MaxAge: time.Duration(c.GetMaxAgeS()) * time.Second,
	}
}

// fits refuses settings that would have no effect with where the events come from.
func (p *parser) fits(t *clusterpb.Trigger) {
	s := p.spec
	only := func(ok bool, whose string, fields ...any) {
		for i := 0; i+1 < len(fields); i += 2 {
			if given, _ := fields[i+1].(bool); given && !ok {
				p.bad("%s has a meaning for %s only", fields[i], whose)
			}
		}
	}
	kind := t.GetSource().GetKind()
	only(t.GetSchedule() != nil, "schedules", "zone", s.Zone != "", "jitter_ms", s.JitterMS != 0,
		"misfire", s.Misfire != "", "no_overlap", s.NoOverlap, "input", s.Input != "")
	only(t.GetRoute() != nil, "routes", "auth", s.Auth != "", "webhook", s.Webhook != nil, "cors", s.CORS != nil, "response", s.Response != nil)
	only(kind == "bucket" || kind == "table", "buckets and tables", "prefix", s.Prefix != "", "suffix", s.Suffix != "", "changes", len(s.Changes) > 0)
	only(kind != "" && kind != "queue", "sources with records", "start", s.Start != "")
	only(kind != "", "sources", "pattern", len(s.Pattern) > 0, "batch", s.Batch > 1, "window_ms", s.WindowMS != 0)
	only(t.GetRoute() == nil, "what nobody waits for", "retry", s.Retry != nil, "on_success", s.OnSuccess != "",
		"on_failure", s.OnFailure != "", "in_flight", s.InFlight != 0)
	if s.WindowMS != 0 && s.Batch < 2 {
		p.bad("window_ms: a batch of one is never waited for: set batch")
	}
}

// document reads a field that holds JSON, without the space between.
func (p *parser) document(field string, raw json.RawMessage) string {
	if len(raw) == 0 || string(raw) == "null" {
		return ""
	}
	var out bytes.Buffer
	if err := json.Compact(&out, raw); err != nil {
		p.add(field, err)
	}
	return out.String()
}

// ParseStart reads where a subscription begins, as clusterpb.Trigger has it.
func ParseStart(text string) (unixMs int64, err error) {
	switch text {
	case "", startNow:
		return 0, nil
	case startAll:
		return 1, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0, fmt.Errorf("%q is neither now, all nor a time such as 2026-12-24T18:00:00Z", text)
	}
	return max(at.UnixMilli(), 1), nil
}

// destination reads KIND/NAME or a URL.
func (p *parser) destination(field, text string) *clusterpb.Destination {
	if text == "" {
		return nil
	}
	if strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "http://") {
		if u, err := url.Parse(text); err != nil || u.Host == "" || u.User != nil {
			p.bad("%s: %q is not a URL that can be called", field, text)
		}
		return &clusterpb.Destination{Kind: "url", Name: text}
	}
	kind, name, _ := strings.Cut(text, "/")
	if !slices.Contains([]string{"function", "queue", "topic", "bus", "stream"}, kind) || name == "" {
		p.bad("%s: %q: want function/NAME, queue/NAME, topic/NAME, bus/NAME, stream/NAME or a URL", field, text)
	}
	return &clusterpb.Destination{Kind: kind, Name: name}
}
