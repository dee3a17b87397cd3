package release

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

func TestEnvironmentThatRunsUnderTheTopLevelsNameIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "wrangler.toml"), []byte("name = 'shop'\n[env.live]"), 0o600); err != nil {
		t.Fatal(err)
	}
	const cronOfLive, cronOfTop = "shop.cron-43e7ae", "shop.cron-2065c5"
	cron := wire.TriggerSpec{Schedule: "0 * * * *", Input: `{"cron":"0 * * * *"}`}
	route, queue := wire.TriggerSpec{Route: "$default"}, wire.TriggerSpec{Queue: "jobs"}
	for _, c := range []struct {
		name, function, trigger string
		live, own               wire.TriggerSpec
		refused                 bool
	}{
		{"its cron", "shop-live", cronOfLive, cron, cron, true},
		{"its route", "shop-live", "shop.route", route, route, true},
		{"its queue", "shop-live", "shop.jobs", queue, queue, true},
		{"the top level's cron", "shop-live", cronOfTop, cron, cron, false},
		{"another host", "shop-live", "shop.route", route, wire.TriggerSpec{Route: "$default", Domains: []string{"example.com"}}, false},
		{"the remedy", "shop", cronOfLive, cron, cron, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.live.Function = "shop"
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // as a plan, this is empty
				_ = json.NewEncoder(w).Encode(wire.List[wire.Trigger]{Items: []wire.Trigger{{Name: c.trigger, TriggerSpec: c.live}}})
			}))
			defer node.Close()
			cfg := client.DefaultConfig()
			cfg.Addresses = []string{node.URL}
			api, err := client.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer api.Close()
			m := &manifest.Manifest{Name: c.function}
			m.Env = map[string]string{wrangler.EnvVariable: "live"}
			r := &Release{
				Config: Config{Client: api, App: "default", File: new(manifest.App), Sources: []*builder.Source{{Path: dir, Dir: dir, Manifest: m}}},
				Spec:   wire.AppSpec{Only: c.function, Triggers: map[string]wire.TriggerSpec{"own": c.own}},
			}
			err = r.Compare(t.Context())
			if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "`name: shop` and `env: {CLOUDFLARE_ENV: live}`") {
				t.Errorf("got %v", err)
			}
		})
	}
}
