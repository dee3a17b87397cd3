package wrangler

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"mime/multipart"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/cloudflare/workerd"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project/manifest"
)

// project is a Worker named shop. config and bindings are members of its file and of its form's metadata.
type project struct {
	config, bindings string
	files            map[string]string
	env              string
	waive            []string
}

func (p project) translate(t *testing.T) (*Output, workerd.Bundle, error) {
	t.Helper()
	dir := t.TempDir()
	files := map[string]string{"wrangler.jsonc": `{"name": "shop", "main": "w.js", "compatibility_date": "2026-01-01", ` + p.config + `}`}
	maps.Copy(files, p.files)
	for name, text := range files {
		file := filepath.Join(dir, name)
		if os.MkdirAll(filepath.Dir(file), 0o755) != nil || os.WriteFile(file, []byte(text), 0o644) != nil {
			t.Fatal("cannot write", name)
		}
	}
	var form bytes.Buffer
	w := multipart.NewWriter(&form)
	_ = w.WriteField("metadata", `{"main_module": "w.js", "bindings": [`+p.bindings+`]}`)
	for _, part := range [][2]string{{"./a.html", "text/plain"}, {"w.js.map", "application/source-map"}, {"w.js", "application/javascript+module"}} {
		_, _ = w.CreatePart(textproto.MIMEHeader{"Content-Disposition": {`form-data; name="` + part[0] + `"`}, "Content-Type": {part[1]}})
	}
	_ = w.Close()
	configs, err := ReadBuilt(filepath.Join(dir, "wrangler.jsonc"), p.env)
	if err != nil {
		return nil, workerd.Bundle{}, err
	}
	var bundle workerd.Bundle
	out, err := Translate(Input{Function: "shop", Workers: []Worker{{configs[0], &form}}, Waive: p.waive, EngineDate: "2026-12-08"})
	if err == nil {
		err = json.Unmarshal(out.Files[workerd.BundleFile].Content, &bundle)
	}
	return out, bundle, err
}

func (p project) must(t *testing.T) (*Output, workerd.Bundle) {
	t.Helper()
	out, bundle, err := p.translate(t)
	if err != nil {
		t.Fatal(err)
	}
	return out, bundle
}

func expect(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("got %s, want %s", text, want)
	}
}

func TestAStatelessWorkerGetsNoAccess(t *testing.T) {
	out, bundle := project{}.must(t)
	expect(t, bundle.Workers[0].Modules, "[{w.js esModule workers/0/modules/1} {a.html text workers/0/modules/0}]")
	expect(t, []any{*out.Implied.Permissions, out.Implied.Sources, out.Implied.MinInstances, bundle.Bucket}, "[[] map[] 0 ]")
}

func TestAllThatIsMissingIsRefusedAtOnce(t *testing.T) {
	p := project{
		config:   `"tail_consumers": [{"service": "t"}], "containers": [], "triggers": {"crons": ["0 0 1 * 2"]}, "routes": ["a.example/x*y"]`,
		bindings: `{"name": "AI", "type": "ai"}, {"name": "NEW", "type": "unheard_of"}, {"name": "AUTH", "type": "service", "service": "auth"}`,
	}
	if _, _, err := p.translate(t); err == nil || !strings.Contains(err.Error(), "waive: [AI, AUTH, NEW, 'crons:0 0 1 * 2', 'routes:a.example/x*y', tail_consumers]") {
		t.Fatal(err)
	}
	p.waive = []string{"AI", "AUTH", "NEW", "crons:0 0 1 * 2", "routes:a.example/x*y", "tail_consumers"}
	out, bundle := p.must(t)
	expect(t, []int{len(out.Warnings), len(bundle.Workers[0].Bindings), len(triggersOf(out))}, "[6 0 0]")
}

func TestTheEnginesOwnBindingsNeedNoData(t *testing.T) {
	p := project{bindings: `{"name": "V", "type": "version_metadata"}, {"name": "MAIL", "type": "send_email"},
		{"name": "L", "type": "ratelimit", "namespace_id": "7", "simple": {"limit": 5, "period": 10}}`}
	if _, _, err := p.translate(t); err == nil || !strings.HasSuffix(err.Error(), "waive: ['ratelimit:L']") {
		t.Errorf("a limit that each instance counts: %v", err)
	}
	p.waive = []string{"ratelimit:L"}
	out, bundle := p.must(t)
	expect(t, bundle.Workers[0].Bindings, `[{V version   []} {MAIL email   []} {L ratelimit {"limit":5,"namespace":"7","period":10}  []}]`)
	expect(t, []any{len(out.Warnings), bundle.Bucket}, "[1 ]")
	p.config = `"compatibility_date": "2023-01-01"`
	if _, _, err := p.translate(t); err == nil || !strings.Contains(err.Error(), "L: a rate limit needs") {
		t.Errorf("without RPC: %v", err)
	}
}

func TestDataKeepsItsName(t *testing.T) {
	const bound = `{"name": "C", "type": "durable_object_namespace", "class_name": "%s"}`
	const created = `{"tag": "1", "new_sqlite_classes": ["Old"]}`
	first, _ := project{config: `"migrations": [` + created + `]`, bindings: fmt.Sprintf(bound, "Old")}.must(t)
	for _, c := range []struct{ config, class, abandoned string }{
		{`"migrations": [` + created + `, {"tag": "2", "renamed_classes": [{"from": "Old", "to": "New"}]}]`, "New", "[]"},
		{`"exports": {"Old": {"type": "durable-object", "storage": "sqlite"}}`, "Old", "[]"},
		{`"exports": {"Old": {"state": "renamed", "renamed_to": "New"}, "New": {"storage": "sqlite"}}`, "New", "[]"},
		{`"name": "shop-staging", "migrations": [` + created + `]`, "Old", "[Durable Objects shop.Old]"},
		{`"exports": {"New": {"storage": "sqlite"}}`, "New", "[Durable Objects shop.Old]"},
		{`"migrations": [` + created + `, {"tag": "2", "deleted_classes": ["Old"]}, {"tag": "3", "new_classes": ["Old"]}]`, "Old", "[Durable Objects shop.Old]"},
	} {
		next, bundle := project{config: c.config, bindings: fmt.Sprintf(bound, c.class)}.must(t)
		kept := func(name string) bool { return slices.Contains(next.Implied.Data, name) }
		expect(t, slices.DeleteFunc(slices.Clone(first.Implied.Data), kept), c.abandoned)
		expect(t, []any{len(bundle.Workers[0].Classes), bundle.Workers[0].Classes[0].Name, next.Implied.MinInstances}, "[1 "+c.class+" 1]")
	}
}

func TestAnEnvironmentHasItsOwnDataAndMigrations(t *testing.T) {
	out, bundle := project{
		env: "live",
		config: `"kv_namespaces": [{"binding": "TOKEN"}], "d1_databases": [{"binding": "DB", "database_name": "dev"}],
			"env": {"live": {"d1_databases": [{"binding": "DB", "database_name": "main"}], "r2_buckets": [{"binding": "FILES"}]}}`,
		bindings: `{"name": "DB", "type": "inherit"}, {"name": "FILES", "type": "inherit"}, {"name": "TOKEN", "type": "inherit"}`,
		files:    map[string]string{"migrations/10_b.sql": "", "migrations/9_a.sql": "", "migrations/notes.txt": ""},
	}.must(t)
	expect(t, strings.Join(out.Implied.Data, ", "), "D1 database main, R2 bucket shop-live-FILES")
	expect(t, out.Implied.Secrets, "[TOKEN]")
	expect(t, bundle.Databases[0].Migrations, "[{9_a.sql migrations/0/9_a.sql} {10_b.sql migrations/0/10_b.sql}]")
}

func TestMigrationsComeFromTheProjectsOwnFile(t *testing.T) {
	const database = `"d1_databases": [{"binding": "DB", "database_name": "main"%s}]`
	for _, c := range []struct{ name, own, built, folder string }{
		{"the default folder", "", "", "migrations"},
		{"a path that the build copies", `, "migrations_dir": "sql"`, `, "migrations_dir": "sql"`, "sql"},
		{"a path that the build adjusts", `, "migrations_dir": "sql"`, `, "migrations_dir": "../sql"`, "sql"},
	} {
		t.Run(c.name, func(t *testing.T) {
			out, _ := project{config: fmt.Sprintf(database, c.own), bindings: `{"name": "DB", "type": "d1"}`, files: map[string]string{
				redirectFile:         `{"configPath": "../../dist/wrangler.json"}`,
				"dist/wrangler.json": `{"compatibility_date": "2026-01-01", ` + fmt.Sprintf(database, c.built) + "}",
				c.folder + "/1.sql":  "", c.folder + "/2.sql": "",
			}}.must(t)
			expect(t, out.Plan, "[D1 database main: 2 migrations, up to 2.sql]")
		})
	}
}

func TestOnlyDataThatInstancesOwnNeedsASingleVersion(t *testing.T) {
	for _, c := range []struct {
		config, bindings string
		want             bool
	}{
		{`"vars": {}`, "", false},
		{`"r2_buckets": [{"binding": "R", "bucket_name": "r"}]`, `{"name": "R", "type": "r2_bucket"}`, false},
		{`"kv_namespaces": [{"binding": "K", "id": "k"}]`, `{"name": "K", "type": "kv_namespace"}`, true},
		{`"d1_databases": [{"binding": "D", "database_name": "d"}]`, `{"name": "D", "type": "d1"}`, true},
		{`"migrations": [{"tag": "1", "new_sqlite_classes": ["Room"]}]`, "", true},
	} {
		out, _ := project{config: c.config, bindings: c.bindings}.must(t)
		if got := out.Implied; got.SingleVersion != c.want || got.StateBucket != "shop-state" {
			t.Errorf("%s: got %t, and the bucket %q", c.config, got.SingleVersion, got.StateBucket)
		}
	}
}

func TestAPlaceholderIsNoID(t *testing.T) {
	const apart, issued = "KV namespace shop-A, KV namespace shop-B", "0f2ac74b498b48028cb68387c421e279"
	for ids, want := range map[[2]string]string{
		{"<your-id>", "<your-id>"}:                         apart,
		{"${KV_ID}", "YOUR_KV_ID"}:                         apart,
		{"local", "local"}:                                 apart,
		{strings.Repeat("0", 32), strings.Repeat("x", 32)}: apart,
		{"notes", "CHANGEME"}:                              "KV namespace notes, KV namespace shop-B",
		{"todos", "exchange-rates"}:                        "KV namespace exchange-rates, KV namespace todos",
		{"changelog", "REPLACE_WITH_ID"}:                   "KV namespace changelog, KV namespace shop-B",
		{issued, issued}:                                   "KV namespace " + issued,
	} {
		out, _ := project{
			config:   fmt.Sprintf(`"kv_namespaces": [{"binding": "A", "id": %q}, {"binding": "B", "id": %q}]`, ids[0], ids[1]),
			bindings: `{"name": "A", "type": "kv_namespace"}, {"name": "B", "type": "kv_namespace"}`,
		}.must(t)
		expect(t, strings.Join(out.Implied.Data, ", "), want)
	}
	out, _ := project{
		config:   `"r2_buckets": [{"binding": "R", "bucket_name": "<bucket>"}], "d1_databases": [{"binding": "D", "database_name": "<name>", "database_id": "<id>"}]`,
		bindings: `{"name": "R", "type": "r2_bucket"}, {"name": "D", "type": "d1"}`,
	}.must(t)
	expect(t, strings.Join(out.Implied.Data, ", "), "D1 database shop-D, R2 bucket shop-R")
}

func TestANameCannotLeadIntoOtherData(t *testing.T) {
	_, _, err := project{config: `"r2_buckets": [{"binding": "R", "bucket_name": "../kv"}]`, bindings: `{"name": "R", "type": "r2_bucket"}`}.translate(t)
	if err == nil {
		t.Error("the name was accepted")
	}
}

func TestAssetsPublishNothingPrivate(t *testing.T) {
	p := project{config: `"assets": {"directory": "."}`, files: map[string]string{
		"w.js": "", "index.html": "", ".well-known/a": "", ".dev.vars": "", ".dev.vars.live": "", "covey.yaml": "", ".git/config": "", "_headers": "/*\n  A: b",
	}}
	if _, _, err := p.translate(t); err == nil || !strings.Contains(err.Error(), "would publish w.js") {
		t.Fatal(err)
	}
	p.files[".assetsignore"] = "w.js\nwrangler.*"
	out, _ := p.must(t)
	maps.DeleteFunc(out.Files, func(_ string, f File) bool { return f.Source == "" })
	expect(t, slices.Sorted(maps.Keys(out.Files)), "[workers/0/assets/.well-known/a workers/0/assets/index.html]")
}

func TestAssetsFollowNoLinkOutside(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	if err := errors.Join(os.WriteFile(outside+"/key", nil, 0o600), os.Mkdir(dir+"/public", 0o755), os.Symlink(outside+"/key", dir+"/public/key"), os.Symlink(outside, dir+"/link")); err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{"public", "link", "link/"} {
		if _, _, err := (project{config: `"assets": {"directory": "` + dir + "/" + folder + `"}`}).translate(t); err == nil {
			t.Errorf("%s was published", folder)
		}
	}
}

func TestALinkPublishesOnlyAnotherAsset(t *testing.T) {
	for target, allowed := range map[string]bool{"index.html": true, ".dev.vars": false, ".env": false, ".git/key": false} {
		dir, outside := t.TempDir(), t.TempDir()
		if err := errors.Join(
			os.WriteFile(outside+"/key", nil, 0o600), os.WriteFile(dir+"/index.html", nil, 0o600), os.WriteFile(dir+"/.dev.vars", nil, 0o600),
			os.Symlink(outside+"/key", dir+"/.env"), os.Symlink(outside, dir+"/.git"), os.Symlink(target, dir+"/logo.png"),
		); err != nil {
			t.Fatal(err)
		}
		if _, _, err := (project{config: `"assets": {"directory": "` + dir + `"}`}).translate(t); allowed != (err == nil) {
			t.Errorf("a link to %s: got %v", target, err)
		}
	}
}

func triggersOf(out *Output) map[string]wire.TriggerSpec {
	spec := wire.AppSpec{Triggers: map[string]wire.TriggerSpec{}, Sources: map[string]wire.AppSource{}}
	new(manifest.App).Imply(&spec, "shop", out.Implied)
	return spec.Triggers
}

func TestUnknownSettingsMustBeWaived(t *testing.T) {
	p := project{config: `"login": {}, "new_bindings": [], "routes": [{"pattern": "a.example", "staff_only": true}, {"pattern": "b.example", "enabled": false}]`}
	if _, _, err := p.translate(t); err == nil || !strings.HasSuffix(err.Error(), "waive: ['key:login', 'key:staff_only']") {
		t.Fatal(err)
	}
	p.waive = []string{"key:login", "key:staff_only"}
	out, _ := p.must(t)
	if got := fmt.Sprint(out.Implied.Routes); !strings.Contains(got, "a.example") || strings.Contains(got, "b.example") {
		t.Error(got)
	}
}

func TestASecondWorkersRouteMustBeWaived(t *testing.T) {
	in := Input{Function: "shop", EngineDate: "2026-01-01", Waive: []string{"routes"}}
	for _, config := range []string{`"name": "shop", "route": "a.example/*"`, `"name": "login", "route": "a.example/admin/*"`} {
		in.Workers = append(in.Workers, Worker{Config: &Config{Result: gjson.Parse(`{"compatibility_date": "2026-01-01", ` + config + "}")}})
	}
	if _, err := Translate(in); err == nil || !strings.Contains(err.Error(), "waive: [routes, 'routes:a.example/admin/*']") {
		t.Errorf("got %v", err)
	}
}

func TestTriggers(t *testing.T) {
	describe := func(triggers map[string]wire.TriggerSpec) (all []string) {
		for _, t := range triggers {
			all = append(all, strings.Join(strings.Fields(fmt.Sprint(t.Schedule, t.Route, t.Queue, " ", t.Auth, t.DeadLetter, " ", t.Domains, t.Attempts)), " "))
		}
		return slices.Sorted(slices.Values(all))
	}
	for config, want := range map[string]string{
		``:                     "[$default private [] 0]",
		`"workers_dev": false`: "[]",
		`"routes": [{"pattern": "a.example", "custom_domain": true}, "*b.example/*", "b.example/api/*"]`: "[$default private [*.b.example a.example b.example] 0 /api/{path*} private [b.example] 0]",
		`"workers_dev": false, "triggers": {"crons": ["0 3 * * 1", "*/5 * L * *"]}`:                      "[cron(*/5 * L * ? *) [] 1 cron(0 3 ? * 1 *) [] 1]",
		`"workers_dev": false, "queues": {"consumers": [{"queue": "jobs", "dead_letter_queue": "bad"}]}`: "[jobs queue/bad [] 4]",
	} {
		out, _ := project{config: config}.must(t)
		expect(t, describe(triggersOf(out)), want)
	}

	// The proposed route must not bypass one that the owner has protected.
	out, _ := project{}.must(t)
	spec := wire.AppSpec{Triggers: map[string]wire.TriggerSpec{"own": {Function: "shop:live", Route: "/{path*}", Auth: "private"}}}
	new(manifest.App).Imply(&spec, "shop", out.Implied)
	expect(t, describe(spec.Triggers), "[/{path*} private [] 0]")
}

func TestAFrameworksBuildReplacesTheFile(t *testing.T) {
	_, bundle := project{env: "live", files: map[string]string{
		redirectFile:         `{"configPath": "../../dist/wrangler.json"}`,
		"dist/wrangler.json": `{"name": "built", "compatibility_date": "2099-01-01"}`,
	}}.must(t)
	expect(t, bundle.Workers[0].Name+" "+bundle.Workers[0].CompatibilityDate, "built 2026-12-08")
}
