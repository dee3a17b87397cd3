package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// projectsVariable passes the directory of the downloaded projects into the namespace.
const projectsVariable = "E2E_PROJECTS"

// usersPrograms are the projects in testdata/programs. Their scripts run in the project's folder:
// fetch with access to the registries, deploy and use without. The output of use must contain want.
var usersPrograms = []struct{ name, tool, fetch, deploy, use, want string }{
	{
		name: "next", tool: "npm",
		fetch: `npx -y create-next-app@16.4.3 ../starter --yes --use-npm --skip-install --disable-git; cp -a ../starter/. .
			sed -i '/next\/font/d; /^const geist/,/^});/d; s/${geist[A-Za-z]*.variable} //g' app/layout.tsx
			python3 -c 'from PIL import Image; Image.linear_gradient("L").save("public/photo.png")'
			npm install --package-lock-only --ignore-scripts --no-audit; npm ci --ignore-scripts --no-audit`,
		deploy: "covey deploy next/web . --allow-unauthenticated",
		use:    "node ../browser.js $CHROMIUM next", want: "served by",
	},
	{
		name: "spring", tool: "mvn",
		fetch:  "mvn -q -B package",
		deploy: "covey deploy spring/web target/demo-1.jar --allow-unauthenticated",
		use:    "get spring", want: "Greetings from Spring Boot!",
	},
	{
		name: "rust", tool: "cargo",
		fetch:  "cargo fetch",
		deploy: "covey deploy hello .",
		use:    `covey invoke hello -d '{"name": "quail"}'`, want: `{"hello":"quail"}`,
	},
	{
		name: "crate", tool: "cargo",
		fetch:  "cargo fetch",
		deploy: "covey deploy crate/web . --allow-unauthenticated",
		use:    "get crate", want: "a page beside the program",
	},
	{
		name: "gradio", tool: "/usr/bin/python3",
		fetch:  "uv pip install -q --python /usr/bin/python3 --target ../unused -r requirements.txt",
		deploy: "covey deploy gradio/web . --min-instances 2 --allow-unauthenticated",
		use:    "node ../browser.js $CHROMIUM gradio", want: "served by",
	},
	{
		name: "pnpm", tool: "node",
		fetch:  "pnpm install",
		deploy: "covey deploy pnpm/web packages/api --allow-unauthenticated",
		use:    "get pnpm", want: "back in 1m",
	},
}

// Programs that a new user brings run on three nodes, with no change to their code. The deploys
// have no route out, so the projects' tools take the packages from their caches.
func TestSoakUsersProgramsRunUnchanged(t *testing.T) {
	testenv.Slow(t)
	t.Setenv("PATH", strings.Join([]string{filepath.Dir(coveyBin), testenv.Dependency(t, "uv") + "/bin", testenv.Dependency(t, "pnpm") + "/node_modules/.bin", "/usr/bin", os.Getenv("PATH")}, ":"))
	t.Setenv("NEXT_TELEMETRY_DISABLED", "1")
	dir := cmp.Or(os.Getenv(projectsVariable), t.TempDir())
	if os.Getenv(projectsVariable) == "" {
		if err := os.CopyFS(dir, os.DirFS("testdata/programs")); err != nil {
			t.Fatal(err)
		}
		for _, p := range usersPrograms {
			t.Run(p.name, func(t *testing.T) {
				testenv.Program(t, p.tool)
				inProject(t, filepath.Join(dir, p.name), p.fetch, "PYTHONPATH="+testenv.Dependency(t, "objects-python"))
			})
		}
	}
	if t.Failed() || testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin), projectsVariable+"="+dir) == nil {
		return
	}
	c := newClusterWith(t, 3, func(i int) []string { return []string{"--http", fmt.Sprintf("127.0.1.%d:80", i+1)} })
	env := []string{
		"npm_config_offline=true", "UV_OFFLINE=1", "CARGO_NET_OFFLINE=true", "COVEY_DATA_DIR=" + c.nodes[0].dir,
		"NODE_PATH=" + testenv.Dependency(t, "playwright") + "/node_modules", "CHROMIUM=" + testenv.Program(t, "chromium-headless-shell"),
	}
	// get retries, because a node may lag behind the deploy.
	const get = `get() { for i in 1 2 3; do curl -fsS --retry 5 --retry-all-errors -H "Host: $1.example.com" 127.0.1.$i; done; }; `
	for _, p := range usersPrograms {
		t.Run(p.name, func(t *testing.T) {
			testenv.Program(t, p.tool)
			inProject(t, filepath.Join(dir, p.name), p.deploy, env...)
			if got := inProject(t, filepath.Join(dir, p.name), get+p.use, env...); !strings.Contains(got, p.want) {
				t.Errorf("got %q, want %q", got, p.want)
			}
		})
	}
}

// inProject runs a script in dir, and logs and returns its output.
func inProject(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(environment(), env...)
	out, err := cmd.CombinedOutput()
	if t.Logf("%s\n%s", script, out); err != nil {
		t.Fatal(err)
	}
	return string(out)
}
