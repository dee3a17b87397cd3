package definition

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// What is shown can be sent back, by a person who changes one line of it.
func TestWhatIsShownParsesToTheSame(t *testing.T) {
	t.Parallel()
	for name, spec := range map[string]wire.TriggerSpec{
		"queue":    {Function: "pack:live", Queue: "orders", Batch: 10, WindowMS: 500, Pattern: json.RawMessage(`{"detail": {"a": [1]}}`), OnFailure: "queue/lost", Retry: &wire.Retry{Attempts: 7}},
		"stream":   {Function: "sum", Stream: "clicks", Start: "2026-12-24T18:00:00.25Z", InFlight: 3, OnSuccess: "https://example.org/done?x=1"},
		"table":    {Function: "tell", Table: "users", Prefix: "u/", Changes: []string{"removed"}, Start: "all", Format: "cloudevents"},
		"schedule": {Function: "report", Schedule: "rate(5 minutes)", Zone: "Europe/Berlin", JitterMS: 9, Misfire: "all", NoOverlap: true, Input: `{"x":1}`},
		"route":    {Function: "page", Route: "GET /orders/{id}", Auth: "open", CORS: &wire.CORS{Origins: []string{"https://a.example"}, Credentials: true}},
		"hook":     {Function: "hook", Route: "POST /hook", Webhook: &wire.Webhook{Scheme: "hmac", Secrets: []string{"KEY"}, Header: "X-Sign"}},
		"static":   {Route: "/robots.txt", Response: &wire.StaticResponse{Status: 200, Headers: map[string]string{"Content-Type": "text/plain"}, Body: "x"}},
		"async":    {Function: "slow", Async: true, Disabled: true, Schema: json.RawMessage(`true`)},
	} {
		first, err := Parse("shop", name, &spec)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		shown := Show(first)
		second, err := Parse("shop", name, &shown.TriggerSpec)
		if err != nil || !proto.Equal(first, second) {
			t.Errorf("%s: shown as %+v, which parses to (%v)\n%v\nwant\n%v", name, shown, err, second, first)
		}
	}
}

func TestWarningsNameWhatDoesNotExistYet(t *testing.T) {
	t.Parallel()
	view := state.New().View()
	hook := &clusterpb.Trigger{App: "shop", OnSuccess: &clusterpb.Destination{Kind: "url", Name: "https://x.example"}, OnFailure: &clusterpb.Destination{Kind: "function", Name: "f:live"}}
	if got := Warnings(view, hook); len(got) != 1 || got[0] != "on_failure: there is no function f:live yet" {
		t.Errorf("warnings %q", got)
	}
}
