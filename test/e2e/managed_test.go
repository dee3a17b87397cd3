package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// The functions report their interpreter, a result of their native package, and which system they see.
const (
	managedPython = `import os, sys, markupsafe._speedups as native
def handler(event, context):
    bytecode = os.path.exists(os.path.dirname(os.__file__) + "/json/__pycache__")
    return "python%d.%d %s %s %s" % (*sys.version_info[:2], native._escape_inner("<"), bytecode, open("/etc/os-release").read().strip())`
	managedNode = `const answer = () => ['nodejs' + parseInt(process.versions.node), require('@node-rs/crc32').crc32('a'),
	require('fs').readFileSync('/etc/os-release', 'utf8').trim()].join(' ');
exports.handler = async () => answer();
if (require.main === module) require('http').createServer((_, res) => res.end(answer())).listen(process.env.PORT);`
	managedJava = `public class Main { public String handle(java.util.Map<String, Object> event) throws Exception {
	var store = java.security.KeyStore.getInstance(new java.io.File(System.getProperty("java.home") + "/lib/security/cacerts"), (char[]) null);
	return "java" + Runtime.version().feature() + " " + store.containsAlias("covey"); } }`
)

// bareCovey returns a program that runs covey on a machine whose programs are all gone.
func bareCovey(t *testing.T) string {
	const script = `#!/bin/sh
exec unshare --mount sh -ec 'for dir in /usr/local /usr/lib/jvm /usr/bin; do mount -t tmpfs none $dir; done; exec "$0" "$@"' %s "$@"`
	path := filepath.Join(t.TempDir(), "covey")
	shell(t, `printf '%s\n' "$2" >"$1"; chmod 755 "$1"`, path, fmt.Sprintf(script, coveyBin))
	return path
}

// managed is a cluster without interpreters, and a registry with runtimes for it.
type managed struct {
	*cluster
	t        *testing.T
	registry registry
	answers  map[string]string // by function
}

// try runs a command as an admin, and returns all that it prints.
func (m *managed) try(args ...string) (string, error) {
	command := []string{"DOCKER_CONFIG=" + m.registry.dir, "XDG_CACHE_HOME=" + m.registry.dir, "sh", "-c", `"$@" 2>&1`, "sh", coveyBin, "--data-dir", m.nodes[0].dir}
	return run("env", append(command, args...)...)
}

// expect requires a command's outcome, and a text in its output.
func (m *managed) expect(succeeds bool, text string, args ...string) {
	m.t.Helper()
	if out, err := m.try(args...); (err == nil) != succeeds || !strings.Contains(fmt.Sprint(out, err), text) {
		m.t.Fatalf("covey %s: want %q, got %v\n%s", strings.Join(args, " "), text, err, out)
	}
}

func (m *managed) install(succeeds bool, text, name, tag string) {
	m.t.Helper()
	m.expect(succeeds, text, "runtime", "install", name, "--from", m.registry.addr+"/"+tag)
}

func (m *managed) add(name, dir, runtime, answer string, flags ...string) {
	m.t.Helper()
	m.expect(true, "on the managed "+runtime, append([]string{"deploy", name, dir, "--set", "startTimeout=2m", "--timeout", "1m"}, flags...)...)
	m.answers[name] = runtime + " " + answer
}

func (m *managed) awaitAnswers() {
	m.t.Helper()
	for name, answer := range m.answers {
		for _, entry := range m.nodes {
			m.awaitAnswer(entry, name, answer)
		}
	}
}

// TestIntegrationBareNodesRunManagedRuntimes has three nodes and five runtimes in the soak test, and two of each otherwise.
func TestIntegrationBareNodesRunManagedRuntimes(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t) // it runs alone, because unpacking keeps the disk and the processors busy
	bare, first := bareCovey(t), newNode(t, "node-1")
	first.bin = bare
	first.start("--init")
	m := &managed{&cluster{t: t, nodes: []*node{first}, token: adminToken(t, first)}, t, startRegistry(t, "runtimes"), map[string]string{}}
	for i := range testenv.Size(1, 2) {
		n := newNode(t, fmt.Sprint("node-", i+2))
		n.bin = bare
		n.start("--join", m.joinToken())
		m.nodes = append(m.nodes, n)
	}
	m.awaitHealthy(testenv.Size(1, 3), formTime)

	m.registry.push(t, "system", "")
	m.install(false, "has no python3", "python3.13", "system")
	m.addPython()
	m.addNodeJS()
	if testenv.Soak() {
		m.addJava()
	}
	m.awaitAnswers()
	m.expect(true, "default/py313", "runtime", "list")
	m.expect(false, "is used by", "runtime", "delete", "nodejs22", "--yes")
	m.patchUnderLoad()

	backup, restored := filepath.Join(t.TempDir(), "backup"), newNode(t, "restored")
	m.expect(true, "", "backup", "create", backup)
	m.registry.stop()
	for _, n := range m.nodes {
		n.kill()
	}
	m.covey("backup", "restore", backup, "--data-dir", restored.dir, "--name", restored.name, "--peer", restored.peer, "--gossip", restored.gossip, "--advertise", "127.0.0.1")
	restored.bin = bare
	restored.start()
	m.cluster = &cluster{t: t, nodes: []*node{restored}, token: adminToken(t, restored)}
	m.awaitAnswers()
}

func (m *managed) addPython() {
	for _, version := range testenv.Size([]string{"3.13"}, []string{"3.12", "3.13"}) {
		runtime, name := "python"+version, "py"+strings.ReplaceAll(version, ".", "")
		dir := folder(m.t, "main.py", managedPython, ".python-version", version,
			"requirements.txt", "--no-index\n--find-links "+testenv.Dependency(m.t, "native-wheels")+"\nmarkupsafe")
		m.expect(false, "`covey runtime install "+runtime+"`", "deploy", name, dir)
		m.expect(false, "pass --yes", "deploy", name, dir)
		m.registry.push(m.t, runtime, "")
		m.install(true, version+".", runtime, runtime)
		m.install(false, "does not have version 3.14", "python3.14", runtime)
		m.add(name, dir, runtime, "&lt; True ID=covey-test")
		m.add(name+"-lambda", dir, runtime, "&lt; True ID=covey-test", "--runtime", "lambda", "--handler", "main.handler")
		m.add(name+"-preload", dir, runtime, "&lt; True ID=covey-test", "--runtime", "lambda", "--handler", "main.handler", "--set", "preload=true")
	}
}

// addNodeJS installs from archives, as an offline site would.
func (m *managed) addNodeJS() {
	for _, version := range testenv.Size([]string{"22"}, []string{"22", "24"}) {
		runtime, archive := "nodejs"+version, filepath.Join(m.t.TempDir(), "node.tar")
		shell(m.t, `skopeo copy -q "oci:$1" "oci-archive:$2"`, m.registry.dir+"/layout:"+runtime, archive)
		m.expect(true, version+".", "runtime", "install", runtime, "--from", archive)
		dir := folder(m.t, "index.js", managedNode, "package.json", `{"engines": {"node": "`+version+`.x"}}`)
		if err := os.CopyFS(dir+"/node_modules", os.DirFS(testenv.Dependency(m.t, "native-node")+"/node_modules")); err != nil {
			m.t.Fatal(err)
		}
		m.add("js"+version, dir, runtime, "3904355907 ID=covey-test", "--runtime", runtime)
		m.add("web"+version, dir, runtime, "3904355907 ID=covey-test", "--runtime", "http", "--command", "node index.js", "--max-instances", "1")
	}
}

func (m *managed) addJava() {
	dir := folder(m.t, "Main.java", managedJava)
	shell(m.t, `cd "$1"; javac Main.java; jar cf f.jar Main.class`, dir)
	m.registry.push(m.t, "java21", "")
	m.install(true, "21.", "java21", "java21")
	m.add("java", dir+"/f.jar", "java21", "true", "--runtime", "java21", "--handler", "Main::handle")
}

// patchUnderLoad refuses a patch that breaks the web app, accepts another, and undoes that.
func (m *managed) patchUnderLoad() {
	m.registry.push(m.t, "patched", `echo ID=patched >release; umoci insert --image layout:nodejs22 --tag patched release /etc/os-release`)
	m.registry.push(m.t, "broken", `mkdir sbin; printf '#!/bin/sh\n[ "$1" = index.js ] && exit 3\nexec /usr/local/bin/node "$@"\n' >sbin/node; chmod -R 755 sbin
		umoci insert --image layout:nodejs22 --tag broken sbin /usr/local/sbin`)
	clients, requests := map[*node]*client.Client{}, map[string]func(*node) error{}
	for _, n := range m.nodes {
		clients[n] = m.once(n)
	}
	for _, name := range []string{"js22", "web22"} {
		requests[name] = func(n *node) error {
			_, err := clients[n].Invoke(m.t.Context(), &client.Call{Function: name})
			return err
		}
	}
	during(m.t, requests, m.nodes, func() {
		m.install(false, "default/web22:1 failed to start", "nodejs22", "broken")
		m.install(true, "covey runtime rollback nodejs22", "nodejs22", "patched")
		m.answers["js22"], m.answers["web22"] = "ID=patched", "ID=patched"
		m.awaitAnswers()
		m.expect(true, "node.tar", "runtime", "rollback", "nodejs22")
		m.answers["js22"], m.answers["web22"] = "ID=covey-test", "ID=covey-test"
		m.awaitAnswers()
	})
	m.expect(false, "no previous image", "runtime", "rollback", "nodejs22")
}
