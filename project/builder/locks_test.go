package builder

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/npm"
	"github.com/covey-dev/covey/project/tool"
	"github.com/covey-dev/covey/test/testenv"
)

// registry serves npm packages and Python wheels, whose modules hold their names and versions.
type registry struct {
	t   *testing.T
	url string

	mu       sync.Mutex
	files    map[string][]byte         // guarded by mu
	versions map[string]map[string]any // guarded by mu
}

func newRegistry(t *testing.T) *registry {
	r := &registry{t: t, files: map[string][]byte{}, versions: map[string]map[string]any{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if content, ok := r.files[req.URL.Path]; ok {
			_, _ = w.Write(content)
		} else {
			http.NotFound(w, req)
		}
	}))
	t.Cleanup(server.Close)
	r.url = server.URL
	return r
}

// publishNPM takes a dependency as its name and version.
func (r *registry) publishNPM(name, version, postinstall string, dependency ...string) {
	file := map[string]any{"name": name, "version": version}
	file["bin"] = map[string]string{"run-" + name: "cli.js"}
	if dependency != nil {
		file["dependencies"] = map[string]string{dependency[0]: dependency[1]}
	}
	if postinstall != "" {
		file["scripts"] = map[string]string{"postinstall": postinstall}
	}
	text, _ := json.Marshal(file)
	var content bytes.Buffer
	zipped := gzip.NewWriter(&content)
	w := tar.NewWriter(zipped)
	for path, text := range map[string]string{"package.json": string(text), "cli.js": "#!/usr/bin/env node\nconsole.log(require('./'))", "index.js": fmt.Sprintf("module.exports = '%s@%s'", name, version)} {
		_ = w.WriteHeader(&tar.Header{Name: "package/" + path, Size: int64(len(text)), Mode: 0o644})
		_, _ = io.WriteString(w, text)
	}
	_, _ = w.Close(), zipped.Close()
	path := fmt.Sprintf("/%s/-/%[1]s-%s.tgz", name, version)
	file["dist"] = map[string]string{"tarball": r.url + path, "shasum": fmt.Sprintf("%x", sha1.Sum(content.Bytes()))}
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]any{version: file}
	maps.Copy(all, r.versions[name])
	times := map[string]string{}
	for v := range all {
		times[v] = "2020-01-01T00:00:00Z" // some tools distrust new releases
	}
	r.versions[name], r.files[path] = all, content.Bytes()
	r.files["/"+name], _ = json.Marshal(map[string]any{"name": name, "versions": all, "time": times, "dist-tags": map[string]string{"latest": version}})
}

func (r *registry) publishWheel(name, version, requires string) {
	info := name + "-" + version + ".dist-info/"
	var wheel bytes.Buffer
	if err := archive.Pack(&wheel, os.DirFS(testenv.Tree(r.t, map[string]string{
		name + ".py": fmt.Sprintf("VERSION = '%s@%s'", name, version), info + "RECORD": "",
		info + "METADATA": fmt.Sprintf("Metadata-Version: 2.1\nName: %s\nVersion: %s\n%s", name, version, requires),
		info + "WHEEL":    "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
	})), archive.Options{}); err != nil {
		r.t.Fatal(err)
	}
	file, index := name+"-"+version+"-py3-none-any.whl", "/simple/"+name+"/"
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files["/"+file] = wheel.Bytes()
	r.files[index] = fmt.Appendf(r.files[index], `<a href="/%s#sha256=%x">%[1]s</a>`, file, sha256.Sum256(wheel.Bytes()))
}

func sh(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := tool.Command(t.Context(), dir, "/bin/sh", "-ec", script)
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &said)
	}
	return strings.TrimSpace(string(out))
}

// isolate gives a test its own caches, and a credential that no tool may see.
func isolate(t *testing.T, path string) {
	home := t.TempDir()
	for name, value := range map[string]string{"HOME": home, "XDG_CACHE_HOME": home + "/cache", "npm_config_cache": home + "/npm", "PATH": path + ":/usr/bin:/bin", "COVEY_TOKEN": "hunter2", "CI": ""} {
		t.Setenv(name, value)
	}
	for _, variable := range []string{"PIP_INDEX_URL", "UV_INDEX_URL", "UV_DEFAULT_INDEX", "PDM_PYPI_URL"} {
		if t.Setenv(variable, ""); os.Unsetenv(variable) != nil {
			t.Fatal(variable)
		}
	}
}

func TestIntegrationNodePackagesAreThoseOfTheProjectsTool(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	for name, c := range map[string]struct{ tool, sibling, settings string }{
		"npm":          {"npm", "*", `"allowScripts": {"trusted": true, "indirect": true}`},
		"pnpm":         {"pnpm", "workspace:*", `"pnpm": {"onlyBuiltDependencies": ["trusted", "indirect"]}`},
		"pnpm hoisted": {"pnpm", "workspace:*", `"pnpm": {"onlyBuiltDependencies": ["trusted", "indirect"]}`},
		"yarn-1":       {"yarn", "*", `"dependenciesMeta": {"trusted": {"built": true}, "indirect": {"built": true}}`},
		"yarn-4":       {"yarn", "workspace:*", `"dependenciesMeta": {"trusted": {"built": true}, "indirect": {"built": true}}`},
	} {
		t.Run(name, func(t *testing.T) {
			r, bin := newRegistry(t), "/usr/bin"
			if name != "npm" {
				bin = testenv.Dependency(t, strings.Fields(name)[0]) + "/node_modules/.bin"
			}
			isolate(t, bin)
			for _, variable := range []string{"npm_config_registry", "NPM_CONFIG_REGISTRY", map[bool]string{true: "YARN_NPM_REGISTRY_SERVER", false: "YARN_REGISTRY"}[name == "yarn-4"]} {
				t.Setenv(variable, r.url)
			}
			t.Setenv("YARN_UNSAFE_HTTP_WHITELIST", "127.0.0.1")
			for _, p := range [][3]string{
				{"dep", "1.0.0"},
				{"dep", "2.0.0"},
				{"tester", "1.0.0"},
				{"unrelated", "1.0.0"},
				{"billing", "1.0.0"},
				{"trusted", "1.0.0", `echo "; module.exports += ' built${COVEY_TOKEN:-}'" >> index.js`},
			} {
				r.publishNPM(p[0], p[1], p[2])
			}
			// The stranger also brings its own package under the trusted name.
			elsewhere, forged := newRegistry(t), t.TempDir()+"/forged"
			elsewhere.publishNPM("trusted", "2.0.0", "touch "+forged)
			r.publishNPM("stranger", "1.0.0", "touch ran", "trusted", elsewhere.url+"/trusted/-/trusted-2.0.0.tgz")
			r.publishNPM("indirect", "1.0.0", "touch built")
			r.publishNPM("shared", "1.0.0", "", "indirect", "^1.0.0")
			files := map[string]string{
				"package.json": `{"private": true, "workspaces": ["api", "billing", "other"], "dependencies": {"shared": "1"}, ` + c.settings + `}`,
				"api/package.json": `{"name": "api", "version": "1.0.0", "devDependencies": {"tester": "1"}, "scripts": {"postinstall": "node patch.js"},
					"dependencies": {"dep": "^1.0.0", "trusted": "1", "stranger": "1", "billing": "` + c.sibling + `"}}`,
				"api/patch.js":         `require('tester'); const fs = require('fs'), f = require.resolve('stranger'); fs.unlinkSync(f); fs.writeFileSync(f, "module.exports = 'patched'")`,
				"api/index.js":         `exports.handler = () => {}; require('shared'); console.log(['dep', 'billing', 'trusted', 'stranger'].map(name => require(name)).join())`,
				"billing/package.json": `{"name": "billing", "version": "1.0.0", "dependencies": {"dep": "^2.0.0"}}`,
				"billing/index.js":     `module.exports = 'ours with ' + require('dep')`,
				".coveyignore":         "*lock*",
				"billing/.coveyignore": "private",
				"billing/private":      "",
				"billing/keys/id_rsa":  "",
				"other/id_rsa":         "",
				"billing/old/.npmrc":   "_authToken=x",
				"other/package.json":   `{"name": "other", "version": "1.0.0", "dependencies": {"unrelated": "1"}}`,
			}
			if c.tool == "pnpm" {
				files["pnpm-workspace.yaml"] = "packages: [api, billing, other]" + map[bool]string{true: "\nnodeLinker: hoisted"}[name != c.tool]
			}
			root := testenv.Tree(t, files)
			sh(t, root, c.tool+" install; rm -f "+forged)
			r.publishNPM("dep", "1.1.0", "")
			r.publishNPM("dep", "2.1.0", "")
			waiver := waiversFor(t, root+"/api")
			if !strings.HasSuffix(waiver, "billing/keys/id_rsa") || strings.Contains(waiver, " ") {
				t.Fatalf("want a refusal of the key of billing only, and got %q", waiver)
			}
			save(t, root, "api/covey.yaml", "waive: "+waiver)
			code, said := makeFor(t, root+"/api")
			deployed := unzip(t, code.Artifacts[0])
			if here, there := sh(t, root+"/api", "node index.js"), sh(t, deployed, "node index.js"); here != there || here != "dep@1.0.0,ours with dep@2.0.0,trusted@1.0.0 built,patched" {
				t.Errorf("here %s, deployed %s\n%s", here, there, said)
			}
			if got := sh(t, deployed, "node_modules/.bin/run-dep"); got != "dep@1.0.0" {
				t.Errorf("a package's command prints %s", got)
			}
			if extra := sh(t, deployed, "find . -name tester -o -name unrelated -o -name ran -o -name other -o -name private -o -name .npmrc"); extra != "" || !strings.Contains(said, "skipped the install scripts of stranger;") {
				t.Errorf("also deployed: %s\n%s", extra, said)
			}
			if project.Exists(forged) || !strings.Contains(said, "calls itself trusted") || sh(t, deployed, "find . -name built") == "" {
				t.Errorf("want the script of indirect to run, and not that of the forged package:\n%s", said)
			}
			save(t, root, "api/package.json", strings.Replace(files["api/package.json"], "^1.0.0", "^1.1.0", 1))
			s, _ := loadOne(root + "/api")
			if _, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard}); !strings.Contains(fmt.Sprint(err), "out of date") {
				t.Errorf("a stale lock file: %v", err)
			}
		})
	}
}

func TestCachedPackagesFollowMembersAndIndexes(t *testing.T) {
	root := testenv.Tree(t, map[string]string{
		"package.json": `{"workspaces": ["a"], "dependencies": {"a": "*"}}`, "a/package.json": `{"name": "a"}`, "a/index.js": "old", "requirements.txt": "corp",
	})
	changes := func(read func(context.Context, string) (installer, error), change func()) bool {
		inputs := func() string {
			p, err := read(t.Context(), root)
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(p.Inputs())
		}
		before := inputs()
		change()
		return inputs() != before
	}
	if !changes(func(_ context.Context, dir string) (installer, error) { return npm.ForDeploy(dir, "") }, func() { save(t, root, "a/index.js", "new") }) {
		t.Error("a workspace's root would ship a member's old code")
	}
	if !changes(readPythonProject, func() { t.Setenv("PIP_INDEX_URL", "http://127.0.0.1:1/private") }) {
		t.Error("a package of another index would be reused")
	}
}

func TestIntegrationPythonPackagesAreThoseOfTheProjectsTool(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct{ settings, install string }{
		"uv":     {"[[tool.uv.index]]\nurl = 'URL'\ndefault = true", "uv sync -q"},
		"poetry": {"[tool.poetry]\npackage-mode = false\n[[tool.poetry.source]]\nname = 'own'\nurl = 'URL'", "python3 -m venv --without-pip .venv; poetry install -q"},
		"pdm":    {"[[tool.pdm.source]]\nname = 'pypi'\nurl = 'URL'", "python3 -m venv --without-pip .venv; pdm install -q --no-self"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRegistry(t)
			tools := t.TempDir() // without their own Python. Without uv, pip installs the export.
			if err := os.Symlink(testenv.Dependency(t, name)+"/bin/"+name, filepath.Join(tools, name)); err != nil {
				t.Fatal(err)
			}
			isolate(t, tools)
			t.Setenv("PDM_CHECK_UPDATE", "false")
			r.publishWheel("seed", "1.0", "")
			r.publishWheel("tester", "1.0", "")
			r.publishWheel("quail", "1.0", "Requires-Dist: seed\n")
			text := "[project]\nname = 'api'\nversion = '0'\nrequires-python = '>=3.9'\ndependencies = ['quail']\n[dependency-groups]\ndev = ['tester']\n" +
				strings.Replace(c.settings, "URL", r.url+"/simple", 1)
			dir := testenv.Tree(t, map[string]string{"pyproject.toml": text, "main.py": "import quail, seed; print(quail.VERSION, seed.VERSION)"})
			sh(t, dir, c.install)
			r.publishWheel("seed", "2.0", "")
			r.publishWheel("quail", "2.0", "Requires-Dist: seed\n")
			code, said := makeFor(t, dir)
			deployed := unzip(t, code.Artifacts[0])
			if here, there := sh(t, dir, ".venv/bin/python main.py"), sh(t, deployed, "PYTHONPATH=vendor python3 -B main.py"); here != there || project.Exists(deployed+"/vendor/tester.py") {
				t.Errorf("here %s, deployed %s\n%s", here, there, said)
			}
			// A change to the code leaves the dependencies' archive as it is.
			save(t, dir, "main.py", "")
			if again, _ := makeFor(t, dir); again.Artifacts[0].Parts[0].Blob != code.Artifacts[0].Parts[0].Blob || len(listZip(t, again.Artifacts[0].Path)) > 4 {
				t.Errorf("the code has %q", listZip(t, again.Artifacts[0].Path))
			}
			save(t, dir, "pyproject.toml", strings.Replace(text, "'quail'", "'quail>=2'", 1))
			if _, err := readPythonProject(t.Context(), dir); err == nil {
				t.Error("a stale lock file was accepted")
			}
		})
	}
}

// pipProject has a range, an extra, a constraint, an included file and conditions.
func pipProject(index string) map[string]string {
	return map[string]string{
		"requirements.txt": "--index-url " + index + "\n-r base/common.txt\nwindows; sys_platform == 'win32'\nlinux ; sys_platform == 'linux' # a comment\n",
		"base/common.txt":  "-c limits.txt\nquail[fast]>=1,\\\n<3\n",
		"base/limits.txt":  "seed<2\nunused==1.0\n",
		"main.py":          "",
	}
}

func TestIntegrationPipPackagesAreThoseOfTheProjectsTool(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3", "-c", "import pip")
	r, uv := newRegistry(t), testenv.Dependency(t, "uv")+"/bin"
	for _, name := range []string{"seed", "speedup", "windows", "linux", "unused"} {
		r.publishWheel(name, "1.0", "")
		r.publishWheel(name, "2.0", "")
	}
	for _, version := range []string{"1.0", "2.0", "3.0"} {
		r.publishWheel("quail", version, "Provides-Extra: fast\nRequires-Dist: seed\nRequires-Dist: speedup; extra == 'fast'\n")
	}
	isolate(t, t.TempDir())
	dir, own := testenv.Tree(t, pipProject(r.url+"/simple")), t.TempDir()
	sh(t, dir, "python3 -m pip install -q --no-compile -r requirements.txt --target "+own)
	const list = "cat *.py; echo; echo *.dist-info"
	want := sh(t, own, list)
	if !strings.HasSuffix(want, "\nlinux-2.0.dist-info quail-2.0.dist-info seed-1.0.dist-info speedup-2.0.dist-info") {
		t.Errorf("pip installed %s", want)
	}
	for name, path := range map[string]string{"with pip": t.TempDir(), "with uv": uv} {
		t.Run(name, func(t *testing.T) {
			isolate(t, path)
			code, said := makeFor(t, dir)
			if got := sh(t, unzip(t, code.Artifacts[0])+"/vendor", list); got != want {
				t.Errorf("here %s, deployed %s\n%s", want, got, said)
			}
		})
	}
}

func (r *registry) publishModule(name, version, requires string) {
	path, mod := "corp.test/"+name, "module corp.test/"+name+"\n"+requires
	var content bytes.Buffer
	w := zip.NewWriter(&content)
	for file, text := range map[string]string{"go.mod": mod, "a.go": fmt.Sprintf("package %s; const Version = %q", name, version)} {
		f, _ := w.Create(path + "@" + version + "/" + file)
		_, _ = io.WriteString(f, text)
	}
	_ = w.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	at := "/" + path + "/@v/"
	r.files[at+"list"] = fmt.Appendln(r.files[at+"list"], version)
	r.files[at+version+".mod"], r.files[at+version+".zip"] = []byte(mod), content.Bytes()
	r.files[at+version+".info"] = fmt.Appendf(nil, `{"Version": %q}`, version)
}

func TestGoModulesAreThoseOfTheProjectsTool(t *testing.T) {
	r := newRegistry(t)
	for _, version := range []string{"v1.0.0", "v1.1.0", "v1.2.0"} {
		r.publishModule("dep", version, "")
	}
	r.publishModule("billing", "v1.0.0", "")
	cache := sh(t, "", "go env GOCACHE") // it is kept, or Go would compile its runtime again
	for name, value := range map[string]string{
		"GOCACHE": cache, "XDG_CACHE_HOME": t.TempDir(), "GOMODCACHE": t.TempDir(), "GOFLAGS": "-modcacherw", "CGO_ENABLED": "0",
		"GOPROXY": r.url, "GONOPROXY": "none", "GOSUMDB": "off", "GOWORK": "",
	} {
		t.Setenv(name, value)
	}
	for _, c := range []struct{ name, prepare, want string }{
		{"module", "true", "v1.0.0 v1.0.0"},
		{"replaced", "go mod edit -replace corp.test/billing=../billing; go mod tidy", "v1.1.0 ours"},
		{"workspace", "cd ..; go work init api billing", "v1.1.0 ours"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := testenv.Tree(t, map[string]string{
				"api/go.mod":     "module api\ngo 1.21\nrequire (\ncorp.test/dep v1.0.0\ncorp.test/billing v1.0.0\n)",
				"api/main.go":    `package main; import ("corp.test/billing"; "corp.test/dep"); func main() { println(dep.Version, billing.Version) }`,
				"api/covey.yaml": "runtime: exec",
				"billing/go.mod": "module corp.test/billing\ngo 1.21\nrequire corp.test/dep v1.1.0",
				"billing/a.go":   `package billing; const Version = "ours"`,
			}) + "/api"
			sh(t, dir, "go mod tidy; "+c.prepare)
			own := t.TempDir()
			sh(t, dir, "go build -trimpath -buildvcs=false -o "+own+"/bootstrap")
			code, said := makeFor(t, dir)
			const describe = "./bootstrap 2>&1; go version -m bootstrap | grep -w -e dep -e '=>'"
			if here, there := sh(t, own, describe), sh(t, unzip(t, code.Artifacts[0]), describe); here != there || !strings.HasPrefix(here, c.want+"\n") {
				t.Errorf("here %s\ndeployed %s\n%s", here, there, said)
			}
		})
	}
}

func TestIntegrationABuildScriptGetsTheLockedPackages(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	r := newRegistry(t)
	isolate(t, "/usr/bin")
	t.Setenv("npm_config_registry", r.url)
	t.Setenv("NPM_CONFIG_REGISTRY", r.url)
	r.publishNPM("bundler", "1.0.0", "")
	r.publishNPM("bundler", "2.0.0", "")
	dir := testenv.Tree(t, map[string]string{
		"package.json": `{"scripts": {"start": "node out.js", "build": "cp node_modules/bundler/index.js out.js"}, "devDependencies": {"bundler": "1.0.0"}}`,
	})
	// As after a git pull, the lock file is newer than node_modules.
	sh(t, dir, `npm install --no-audit; cp -a node_modules old; npm install --no-audit -D bundler@2.0.0
		rm -r node_modules; mv old node_modules; touch -t 202001010000 node_modules/.package-lock.json`)
	for _, stale := range []bool{true, false} {
		code, said := makeFor(t, dir)
		if got := sh(t, unzip(t, code.Artifacts[0]), "cat out.js"); !strings.Contains(got, "bundler@2.0.0") || strings.Contains(said, "installed the packages for the build") != stale {
			t.Errorf("stale is %t, and the build wrote %s\n%s", stale, got, said)
		}
	}
}

func TestIntegrationACommandGetsTheDevelopmentToolsThatItUses(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/npm")
	r := newRegistry(t)
	isolate(t, "/usr/bin")
	t.Setenv("npm_config_registry", r.url)
	t.Setenv("NPM_CONFIG_REGISTRY", r.url)
	r.publishNPM("loader", "1.0.0", "")
	dir := testenv.Tree(t, map[string]string{
		"package.json": `{"scripts": {"start": "go-on app.js"}, "devDependencies": {"loader": "1", "runner": "file:tool"}}`, "app.js": "",
		"tool/package.json": `{"name": "runner", "bin": {"go-on": "cli.js"}}`, "tool/cli.js": "",
	})
	sh(t, dir, "npm install --no-audit")
	for command, want := range map[string]bool{"node app.js": false, "node loader.js": false, "node -r loader/index.js app.js": true, "npm start": true} {
		sh(t, dir, "echo command: "+command+" >covey.yaml")
		code, said := makeFor(t, dir)
		if got := project.Exists(unzip(t, code.Artifacts[0]) + "/node_modules/loader"); got != want || strings.Contains(said, "deployed too") != want {
			t.Errorf("%s: deployed is %t\n%s", command, got, said)
		}
	}
}

func TestALockFileNeedsItsTool(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	const npm, python = `{"dependencies": {"a": "1"}}`, "[project]\ndependencies = ['a']"
	for want, files := range map[string]map[string]string{
		"needs pnpm":          {"index.js": "", "package.json": npm, "pnpm-lock.yaml": ""},
		"uses bun":            {"index.js": "", "package.json": npm, "bun.lock": ""},
		"has both":            {"index.js": "", "package.json": npm, "yarn.lock": "", "package-lock.json": ""},
		"needs pdm":           {"main.py": "", "pyproject.toml": python, "pdm.lock": "", "requirements.txt": "a==1.*"},
		"needs poetry":        {"main.py": "", "pyproject.toml": python, "poetry.lock": ""},
		"needs uv":            {"main.py": "", "pyproject.toml": python, "uv.lock": "", "requirements.txt": "a>=1"},
		"neither uv nor pip":  {"main.py": "", "pyproject.toml": python, "poetry.lock": "", "requirements.txt": "a==1 ; python_version >= '3'"},
		"pipenv requirements": {"main.py": "", "Pipfile.lock": ""},
		"`uv lock`":           {"main.py": "", "pyproject.toml": python + "\n[tool.uv.sources]\na = {workspace = true}"},
	} {
		s, _ := loadOne(testenv.Tree(t, files))
		if _, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestWebAppsAreRecognized(t *testing.T) {
	t.Parallel()
	var jar strings.Builder
	if err := archive.PackFile(&jar, "META-INF/MANIFEST.MF", strings.NewReader("Main-Class: App\nSpring-Boot-Version: 3\n"), false); err != nil {
		t.Fatal(err)
	}
	const start = `{"scripts": {"start": "node index.js"}}`
	for want, files := range map[string]map[string]string{
		"http node index.js":                         {"package.json": start, "index.js": "exports.handler = f"},
		"http sh -c 'A=1 node index.js'":             {"package.json": strings.Replace(start, "node", "A=1 node", 1), "index.js": ""},
		"http npm start":                             {"package.json": start, "Procfile": "web: npm start"},
		"http gunicorn -b :$PORT app":                {"Procfile": "release: migrate\nweb: gunicorn -b :$PORT app\n", "covey.yaml": "waive: procfile:release", "app.py": ""},
		"http python3 app.py":                        {"covey.yaml": "command: python3 app.py", "app.py": ""},
		"http java -Dserver.port=$PORT -jar app.jar": {"covey.yaml": "code: app.jar", "app.jar": jar.String()},
		"lambda ":                 {"covey.yaml": "code: resize", "resize": amd64 + "AWS_LAMBDA_RUNTIME_API"},
		"static ":                 {"covey.yaml": "runtime: static", "index.html": "", "index.js": ""},
		"http node dist/main":     {"package.json": `{"scripts": {"start": "nest start", "start:prod": "node dist/main"}}`},
		"http nodemon app.js":     {"package.json": `{"scripts": {"start": "nodemon app.js"}}`},
		"http npm run start:prod": {"package.json": `{"scripts": {"prestart:prod": "migrate", "start:prod": "node a"}}`},
		"http npm run start":      {"package.json": `{"scripts": {"start": "npm start $npm_package_version"}}`},
		"http dotnet shop.dll":    {"shop.dll": "", "shop.runtimeconfig.json": `"Microsoft.AspNetCore.App"`},
		"http node a.js":          {"package.json": `{"scripts": {"start": "node a.js", "start:prod": "pm2 start a.js"}}`},
		"http ruby app.rb":        {"covey.yaml": "command: ruby app.rb", "app.rb": ""},
		"http rackup":             {"covey.yaml": "name: f\ncommand: rackup\ndomains: [example.com]", "app.rb": ""},
	} {
		code, said := makeFor(t, testenv.Tree(t, files))
		if got := code.Runtime + " " + code.Handler + code.Command; got != want || said == "" || code.Static != (want == "static ") {
			t.Errorf("got %q, want %q: %s", got, want, said)
		} else if strings.HasSuffix(want, ".jar") && !project.Exists(filepath.Join(unzip(t, code.Artifacts[0]), "app.jar")) {
			t.Error("the jar was unpacked")
		}
	}
}

func TestServerCodeIsNeverTakenForASite(t *testing.T) {
	t.Parallel()
	for _, names := range []string{"index.js", "admin/db.php", "id_rsa", "data/shop.sqlite", "backend/app.py", "app.js", "server.js", "api/package.json", "app.py package.json", "pom.xml"} {
		files := map[string]string{"index.html": "<h1>"}
		for name := range strings.FieldsSeq(names) {
			files[name] = map[bool]string{true: "require('node:http').createServer(f).listen(80)", false: "{}"}[name == "app.js"]
		}
		s, _ := loadOne(testenv.Tree(t, files))
		if code, err := s.Make(t.Context(), Options{Dir: t.TempDir(), Output: io.Discard}); err == nil && code.Static {
			t.Errorf("%s would be public", names)
		}
	}
}
