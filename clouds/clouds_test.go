package clouds

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/test/testenv"
)

func TestStandardFilesDecide(t *testing.T) {
	t.Parallel()
	type files = map[string]string
	const environments = "main = 'w.js'\n[env.dev]\n[env.production]"
	const deploysProduction = `{"scripts": {"deploy": "wrangler deploy --minify --env production"}}`
	for _, c := range []struct {
		name  string
		files files
		want  string // the runtime, the entry point and the variables, or else the error
	}{
		{"Worker", files{"package.json": `{"scripts": {"start": "wrangler dev"}}`, "wrangler.jsonc": `/* a */ {"main": "./src/w.ts", // it's "b"
			"kv_namespaces": [], "vars": {"URL": "http://a/*,]", "N": 1,},}`}, "[workerd]  map[]"},
		{"Worker, on Node.js", files{"wrangler.toml": "main = 'w.js'", "covey.yaml": "runtime: nodejs"}, "[nodejs]  map[]"},
		{"Worker, the usual environment", files{"wrangler.toml": environments, "package.json": deploysProduction}, `CLOUDFLARE_ENV: "production"`},
		{"Worker, a chosen environment", files{"wrangler.toml": environments, "package.json": deploysProduction, "covey.yaml": "env: {CLOUDFLARE_ENV: dev}"}, "[workerd]"},
		{"Worker, a misspelled environment", files{"wrangler.toml": environments, "covey.yaml": "env: {CLOUDFLARE_ENV: prod}"}, "has no environment prod"},
		{"Worker, in Python", files{"wrangler.toml": "main = 'w.py'"}, "Python Worker"},
		{"Pages", files{"wrangler.toml": "pages_build_output_dir = 'out'"}, "runtime: static\n# these are its files\ncode: out"},
		{"Pages with code", files{"wrangler.toml": "pages_build_output_dir = 'out'", "out/_worker.js": ""}, "Pages with Functions"},
		{"Azure", files{"host.json": "", "package.json": `{"scripts": {"start": "func start"}}`, "covey.yaml": "handler: a.b"}, "Azure Functions"},
		{"Azure, in Node.js", files{"host.json": "{}", "package.json": `{"scripts": {"start": "func start"}}`, "extensions.csproj": ""}, "[azure]"},
		{"Azure, in C#", files{"host.json": "{}", "Shop.csproj": ""}, "in .NET"},
		{"Azure, in C# with tools", files{"host.json": "{}", "Shop.csproj": "", "package.json": `{"devDependencies": {"azure-functions-core-tools": "4"}}`}, "in .NET"},
		{"Azure, in C# scripts with tools", files{"host.json": "{}", "a/function.json": "{}", "a/run.csx": "", "package.json": "{}"}, "in .NET"},
		{"Azure, in Node.js with a jar", files{"host.json": "{}", "a.jar": "", "package.json": `{"dependencies": {"@azure/functions": "4"}}`}, "[azure]"},
		{"Azure, in folders with a jar", files{"host.json": "{}", "a.jar": "", "a/function.json": `{"scriptFile": "../dist/a.js"}`}, "[azure]"},
		{"Azure, in Java", files{"host.json": "{}", "pom.xml": ""}, "in Java"},
		{"Azure, in PowerShell", files{"host.json": "{}", "hello/run.ps1": ""}, "in PowerShell"},
		{"Azure, a custom handler", files{"host.json": `{"customHandler": {}}`}, "runtime: http"},
	} {
		_, sources, err := builder.Load(testenv.Tree(t, c.files), "")
		if err != nil {
			t.Fatal(err)
		}
		s, err := sources[0].Recognize(t.Context(), builder.Options{Clouds: Builders(), Dir: t.TempDir(), Output: io.Discard})
		var got string
		if _, input := errors.AsType[*project.InputError](err); input {
			got = err.Error()
		} else if err != nil {
			t.Fatal(err)
		} else {
			got = fmt.Sprintf("[%s] %s %v", s.Manifest.Runtime, s.Manifest.Handler+s.Manifest.Command, s.Manifest.Env)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
