package manifest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

const appFile = `app: shop
domains: [shop.example.com]
secrets: [MAIL]
defaults: {memory: 128MiB, timeout: 5s, env: {A: default, B: default}}
connections: {db: {url: "postgres://db/shop", passwordSecret: DB}, chat: {}}
sources: {queue/orders: {ordered: true}}
functions:
  api: {code: api, triggers: {page: {route: GET /}}}
  worker: worker
triggers:
  copy: {topic: sales, to: queue/orders}
profiles:
  staging:
    app: shop-staging
    domains: [staging.example.com]
    connections: {chat: null}
    functions:
      api: {memory: 64MiB, triggers: {page: {auth: public}}}
      worker: {env: {C: null}, triggers: {nightly: null}}
`

func TestNearerSettingsOverrideFartherOnes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"worker/covey.yaml": {Data: []byte("timeout: 1m\nenv: {B: folder, C: folder}\ntriggers: {nightly: {schedule: '@daily'}}")}}); err != nil {
		t.Fatal(err)
	}
	for profile, want := range map[string]string{
		"":        "shop 128 60000 map[A:default B:folder C:folder] private [shop.example.com] 3 2",
		"staging": "shop-staging 64 60000 map[A:default B:folder] public [staging.example.com] 2 1",
	} {
		app, err := ParseApp(filepath.Join(dir, FileName), []byte(appFile), profile)
		if err != nil {
			t.Fatal(err)
		}
		spec, err := app.Spec()
		worker, page := spec.Functions["worker"], spec.Triggers["page"]
		got := fmt.Sprintln(app.Name, spec.Functions["api"].MemoryBytes>>20, worker.TimeoutMS, worker.Env, page.Auth, page.Domains, len(spec.Triggers), len(spec.Connections))
		if err != nil || strings.TrimSpace(got) != want {
			t.Errorf("profile %q: got %s, %v; want %s", profile, got, err, want)
		}
	}
}

func TestSchemaAndParserAgreeOnApps(t *testing.T) {
	t.Parallel()
	schema, err := jsonschema.NewCompiler().Compile(schemaFile)
	dir := t.TempDir()
	if err != nil || os.Mkdir(filepath.Join(dir, "worker"), 0o755) != nil {
		t.Fatal(err)
	}
	for text, valid := range map[string]bool{
		strings.Replace(appFile, "{env: {C: null}, triggers: {nightly: null}}", "null", 1): true,
		"profiles: {staging: {memory: 1GiB}}":                                              true,
		"profiles: {staging: {memroy: 1GiB}}":                                              false,
		"memory: 1GiB\nfunctions: {}":                                                      false,
		"functions: {a: {memory: lots}}":                                                   false,
		"functions: {a: {to: b}}":                                                          false,
		"functions: {a: {}}\ndefaults: {folder: worker}":                                   false,
		"functions: {}\nconnections: {db: {uri: x}}":                                       false,
		"functions: {}\nprofiles: {staging: {functions: {a: {memroy: 1GiB}}}}":             false,
	} {
		profile := map[bool]string{true: "staging"}[strings.Contains(text, "staging")]
		_, parsed := ParseApp(filepath.Join(dir, FileName), []byte(text), profile)
		if checked := schema.Validate(document(t, text)); (parsed == nil) != valid || (checked == nil) != valid {
			t.Errorf("%s\nparser: %v\nschema: %v", text, parsed, checked)
		}
	}
}

func TestAProfileKeepsTheNullsThatRemoveDefaults(t *testing.T) {
	t.Parallel()
	const file = "app: shop\ndefaults: {runtime: lambda, base: python3.11}\nfunctions: {login: {base: null}}\nprofiles: {other: {}}\n"
	for _, profile := range []string{"", "other"} {
		app, err := ParseApp(FileName, []byte(file), profile)
		if err != nil {
			t.Fatal(err)
		}
		if base := app.Functions[0].Base; base != "" {
			t.Errorf("in profile %q, the function has the base %s", profile, base)
		}
	}
}
