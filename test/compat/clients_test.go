package compat

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
)

// older returns the shop with a client that predates some fields, and that talks to one node.
func (s *shop) older(to *nodetest.Node, unknown ...string) *shop {
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: to.Config.API})
		known := wire.ParseFields(r.In.Header.Get(wire.HeaderFields))
		for name, fields := range known {
			known[name] = slices.DeleteFunc(fields, func(field string) bool { return slices.Contains(unknown, field) })
		}
		r.Out.Header.Set(wire.HeaderFields, known.String())
	}})
	s.t.Cleanup(proxy.Close)
	cfg := client.DefaultConfig()
	cfg.Addresses, cfg.Token = []string{proxy.URL}, s.cluster.Token
	c, err := client.New(cfg)
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return &shop{Client: c, t: s.t, cluster: s.cluster, node: s.node}
}

// hides fails if a GET responds with a text.
func (s *shop) hides(path, text string) {
	s.t.Helper()
	if status, body := s.send(s.node, "GET "+path+"?consistent=true", ""); status != http.StatusOK || strings.Contains(body, text) {
		s.t.Errorf("GET %s: want no %s, got %d %s", path, text, status, body)
	}
}

func TestOlderClientKeepsNewerSettings(t *testing.T) {
	t.Parallel()
	s, ctx, backups := start(t, time.Now(), nil), t.Context(), t.TempDir()
	old := s.older(s.cluster.Add(), "description", "private", "content_type", "recipients") // the second node forwards
	function := s.script("#!/bin/sh\n", wire.FunctionSpec{})
	identity, err := age.GenerateX25519Identity()
	must(t, err)
	// Each case writes a setting that old does not know, or leaves it out if the value is "".
	cases := []struct {
		body, path, value string
		put               func(c *shop, value string) error
	}{
		{"DeployRequest", "/v1/apps/shop/functions/f", "newer", func(c *shop, value string) error {
			function.Description = value
			return errOf(c.Deploy(ctx, app, "f", wire.DeployRequest{FunctionSpec: function, NoCheck: true}))
		}},
		{"AliasChange", "/v1/apps/shop/functions/f/aliases/a", "newer", func(c *shop, value string) error {
			return errOf(c.PutAlias(ctx, app, "f", "a", wire.AliasChange{Version: 1, Description: value}, 0))
		}},
		{"SourceSpec", "/v1/apps/shop/sources/queue/q", "newer", func(c *shop, value string) error {
			return errOf(c.PutSource(ctx, app, "queue", "q", wire.SourceSpec{Description: value}, 0))
		}},
		{"TriggerSpec", "/v1/apps/shop/triggers/t", "newer", func(c *shop, value string) error {
			return errOf(c.PutTrigger(ctx, app, "t", wire.TriggerSpec{Function: "f", Queue: "q", Description: value}, 0))
		}},
		{"ConnectionSpec", "/v1/apps/shop/connections/c", "text/csv", func(c *shop, value string) error {
			return c.PutConnection(ctx, app, "c", wire.ConnectionSpec{URL: "https://hook.example", ContentType: value})
		}},
		{"Limits", "/v1/apps", "10.1.0.0/16", func(c *shop, value string) error {
			return c.PutLimits(ctx, app, wire.Limits{Network: wire.NetworkRules{Private: strings.Fields(value)}}, 0)
		}},
		{"NetworkRules", "/v1/network", "10.1.0.0/16", func(c *shop, value string) error {
			return c.PutNetworkRules(ctx, wire.NetworkRules{Private: strings.Fields(value)})
		}},
		{"BackupSchedule", "/v1/backup/schedule", identity.Recipient().String(), func(c *shop, value string) error {
			return errOf(c.PutBackupSchedule(ctx, wire.BackupSchedule{
				Destination: backups, Node: "node-1", EveryMS: 3_600_000, Keep: 1, Recipients: strings.Fields(value),
				WithoutSecrets: c == s && value == "",
			}))
		}},
	}
	untested := replacingBodies(t)
	for _, c := range cases {
		delete(untested, c.body)
		must(t, c.put(s, c.value))
		must(t, c.put(old, ""))
		s.shows(c.path+"?consistent=true", c.value)
		must(t, c.put(s, ""))
		s.hides(c.path, c.value)
	}
	// These bodies are one value, which has no settings beside it.
	for body, fields := range map[string]string{
		"AWSSDK": "digest packages", "CertificateRequest": "chain key", "DomainRequest": "app",
		"Grant": "app permissions to", "InstallRequest": "artifacts no_check", "SavedBackup": "bytes location started",
		"SecretValue": "value", "VotersRequest": "voters",
		"MapReport": "failed failures function last_failure status succeeded total updated", // only the map's own command writes it
		// The program that makes a schedule states all of it each time, as it does for a call.
		"ScheduleSpec": "attributes body content_type cron dry_run group key order_key priority qualifier unique zone",
	} {
		if untested[body] == fields {
			delete(untested, body)
		}
	}
	for body, fields := range untested {
		t.Errorf("an older client may erase a field of %s (%s); call wire.KeepUnknown in its handler, and add a case here", body, fields)
	}
}

// replacingBodies returns the fields of each PUT's body, by its type.
func replacingBodies(t *testing.T) map[string]string {
	t.Helper()
	s, bodies := readSchemas(t, "../../node/api/openapi.yaml"), map[string]string{}
	for _, value := range as[object](s.root["paths"]) {
		for _, key := range []string{"put", "requestBody", "content", "application/json", "schema"} {
			value = as[object](value)[key]
		}
		if schema, name := s.resolve(value); name != "" {
			bodies[name] = strings.Join(slices.Sorted(maps.Keys(as[object](schema["properties"]))), " ")
		}
	}
	return bodies
}

func TestOlderClientDeploysAnAppWithoutErasingSettings(t *testing.T) {
	t.Parallel()
	s := start(t, time.Now(), nil)
	old := s.older(s.node, "description", "zone")
	spec := func(description, trigger string) wire.AppSpec {
		return wire.AppSpec{
			Functions: map[string]wire.AppFunction{"f": {FunctionSpec: s.script("#!/bin/sh\n", wire.FunctionSpec{Description: description})}},
			Sources:   map[string]wire.AppSource{"queue/q": {SourceSpec: wire.SourceSpec{Description: description}}},
			Triggers:  map[string]wire.TriggerSpec{trigger: {Function: "f", Queue: "q", Description: description}},
		}
	}
	paths := []string{"/v1/apps/shop/functions/f", "/v1/apps/shop/sources/queue/q", "/v1/apps/shop/triggers/renamed"}
	s.release(spec("newer", "t"))
	plan, err := old.PlanRelease(t.Context(), app, spec("", "t"))
	must(t, err)
	equal(t, "steps of an unchanged app", len(plan.Steps), 0)
	old.release(spec("", "renamed"))
	for _, path := range paths {
		s.shows(path, "newer")
	}
	s.release(spec("", "renamed"))
	for _, path := range paths {
		s.hides(path, "newer")
	}

	// A trigger of another kind keeps the settings that apply to it.
	schedule := wire.TriggerSpec{Function: "f", Schedule: "0 0 1 1 *", Zone: "Europe/Berlin", Description: "newer"}
	must(t, errOf(s.PutTrigger(t.Context(), app, "other", schedule, 0)))
	route, err := old.PutTrigger(t.Context(), app, "other", wire.TriggerSpec{Function: "f", Route: "GET /"}, 0)
	must(t, err)
	equal(t, "the description of the route", route.Description, "newer")
}

func TestNewerClientIsToldWhatTheClusterLacks(t *testing.T) {
	t.Parallel()
	s := start(t, time.Now(), nil)
	s.deployGone()
	forwarder := s.cluster.Add()
	// The node that would serve a request judges it, so a forwarding node may be older than the voter.
	const voter, self = ": node node-1 runs build build-of-node-1", ": node node-2 runs build build-of-node-2"
	for _, c := range []struct{ request, body, want string }{
		{"POST /v1/apps/shop/plan", `{"functions":{"f":{"gpus":1}}}`, "field functions/f/gpus" + voter},
		{"PATCH /v1/apps/shop/functions/gone", `{"settings":{"gpus":1}}`, "field gpus" + voter},
		{"DELETE /v1/apps/shop/functions/gone?dry=true", "", "query parameter dry" + voter},
		{"GET /v1/functions?gpus=1", "", "query parameter gpus" + self},
		{"PUT /v1/gpus", "", "operation PUT /v1/gpus" + self},
		{"PATCH /v1/network", "", "operation PATCH /v1/network" + self},
	} {
		if status, body := s.send(forwarder, c.request, c.body); status/100 != 4 || !strings.Contains(body, "unknown "+c.want) {
			t.Errorf("%s: got %d %s, want %s", c.request, status, body, c.want)
		}
	}
	s.shows("/v1/apps/shop/functions/gone", `"latest":1`)
}
