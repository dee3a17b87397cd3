package e2e

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// makeProbeImage writes the OCI layout $1/layout with the probe $2, and unpacks it to $1/bundle.
const makeProbeImage = `cp "$2" "$1/probe"; cd "$1"; umoci init --layout layout; umoci new --image layout:probe; umoci unpack --image layout:probe build
	cd build/rootfs; mkdir bin etc run tmp srv; install ../../probe "$(command -v busybox)" bin
	for library in $(ldd bin/busybox | grep -o '\s/[^ ]*'); do cp -L --parents $library .; done
	for name in $(busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
	printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n' >etc/passwd; printf 'app:x:1001:\nstaff:x:50:app\n' >etc/group
	echo served | tee srv/index.html >srv/file; chown 1000:50 run srv/file etc; chmod 2775 run; chmod 751 . etc; chmod 1770 tmp; chown 0:50 tmp
	cd ../..; umoci repack --image layout:probe build
	umoci config --image layout:probe --config.entrypoint probe --config.cmd one --config.cmd two --config.user app --config.workingdir /srv \
		--config.env PATH=/bin --config.env GREETING=hello --config.volume /data/db --config.stopsignal SIGUSR1 --config.exposedports 8080
	umoci unpack --image layout:probe bundle`

// makeCheckedImage writes the same files to $1/checked.tar, as `docker save` would, because umoci cannot set a
// HEALTHCHECK. This one passes only once, and only under its SHELL and beside process 1.
const makeCheckedImage = `cd "$1"; tar cf layer.tar -C build/rootfs .
	echo '{"os": "linux", "architecture": "'$2'", "rootfs": {"type": "layers", "diff_ids": ["sha256:'$(sha256sum <layer.tar | cut -c-64)'"]},
		"config": {"User": "app", "Shell": ["/bin/env", "PID=1", "sh", "-c"], "Cmd": ["/bin/httpd", "-f", "-p", "8080", "-h", "/srv"],
			"Healthcheck": {"Test": ["CMD-SHELL", "grep httpd /proc/$PID/comm && kill -0 1 && mkdir /run/checked"], "Interval": 100000000, "Retries": 2}}}' >config.json
	echo '[{"Config": "config.json", "RepoTags": ["checked:1"], "Layers": ["layer.tar"]}]' >manifest.json
	tar cf checked.tar manifest.json config.json layer.tar`

// knownDifferences holds what the probe finds under Covey where that differs from Docker, and the
// words with which the guide says so.
var knownDifferences = map[string][2]string{
	"bounding-set":      {"00000000000005fb", "open raw sockets"},
	"no-new-privileges": {"1", "Setuid bits"},
	"mount /sys":        {"tmpfs ro", "only the CPUs"},
	"mount /dev/pts":    {"", "no terminals"},
	"core-size":         {"0", "core dumps"},
}

func TestIntegrationProgramsFindTheMachineThatTheyExpect(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	for _, program := range []string{"umoci", "busybox", "/usr/sbin/runc", "/sbin/mkfs.ext4", "/usr/bin/node"} {
		testenv.Program(t, program)
	}
	dir := t.TempDir()
	shell(t, makeProbeImage, dir, "testdata/machine/probe.sh")
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "http,exec,nodejs", "--node-memory", "8GiB"} })
	n, image := c.nodes[0], "image: "+dir+"/layout:probe\n"
	// deploy returns what the command printed.
	deploy := func(name, manifest string, files ...string) string {
		t.Helper()
		code := folder(t, append(files, "covey.yaml", "name: "+name+"\nstartTimeout: 1m\ntimeout: 1m\n"+manifest)...)
		out, err := exec.CommandContext(t.Context(), coveyBin, "deploy", code, "--no-check", "--data-dir", n.dir).CombinedOutput()
		if err != nil {
			t.Fatalf("deploy %s: %v\n%s", name, err, out)
		}
		return string(out)
	}
	awaitLog := func(name, want string) (log string) {
		t.Helper()
		testenv.Poll(t, func() (err error) {
			if log, err = covey("logs", name, "--data-dir", n.dir); err == nil && !strings.Contains(log, want) {
				err = fmt.Errorf("no %q in the log of %s: %s", want, name, log)
			}
			return err
		})
		return log
	}
	c.covey("secret", "set", "default/KEY", "--from-file", dir+"/build/rootfs/srv/file", "--data-dir", n.dir)

	operator{t, n.dir}.expect(false, "waive: ['volume:/data/db']", "deploy %s", folder(t, "covey.yaml", "name: probe\n"+image))
	image += "waive: volume:/data/db\n"
	deploy("probe", image+"memory: 96MiB\nidleTTL: 1s\nstopTimeout: 1m\nsecretFiles: [KEY]\ntriggers: {all: {route: /, auth: public}}")
	testenv.Poll(t, func() error {
		if got := (site{n.api, "/app/default"}).do("GET", "", nil); !strings.Contains(got, "served") {
			return errors.New(got)
		}
		return nil
	})
	want := probeUnderRunc(t, dir)
	compareProbes(t, parseProbe(awaitLog("probe", "probe stop=")), want)

	shell(t, makeCheckedImage, dir, runtime.GOARCH)
	deploy("sick", "minInstances: 1\nimage: "+dir+"/checked.tar")
	awaitLog("sick", "unhealthy, because the image's HEALTHCHECK fails: exit status 1")
	c.awaitOutput(t, "fails its health check", "status")

	deploy("migrate", image+"runtime: exec\nscratch: 16MiB\nsecretFiles: [KEY]\nentrypoint: sh -c\n"+
		`command: "'echo $(stat -c %U:%a $KEY_FILE; cat $KEY_FILE; dd if=/dev/zero of=/run/big bs=1M count=30 2>&1 | grep -o No.space)'"`)
	c.awaitAnswer(n, "migrate", "app:400 served No space")

	// The shell dies of the signal at once, and the server behind it takes its time.
	deploy("folder", "runtime: http\ncommand: sh -c 'node lib/server.js; exit'\nmemory: 600MiB\nidleTTL: 1s\nstopTimeout: 1m", "lib/server.js", `
		const fs = require('fs'), tmp = fs.statfsSync('/tmp');
		fs.mkdirSync('lib/cache'); // fails if another instance's changes show
		fs.appendFileSync(__filename, '}');
		process.on('SIGTERM', () => setTimeout(() => { console.log('flushed'); process.exit(); }, 1500));
		require('http').createServer((q, s) => s.end([process.constrainedMemory() >> 20, tmp.blocks * tmp.bsize >> 20].join())).listen(process.env.PORT);`)
	c.awaitAnswer(n, "folder", "600,600")
	awaitLog("folder", "flushed")
	c.awaitAnswer(n, "folder", "600,600")

	deploy("heap", "runtime: nodejs\nhandler: index.handler\nmemory: 2GiB", "index.js",
		`exports.handler = () => 'heap ' + Math.floor(require('v8').getHeapStatistics().heap_size_limit / 2**20 / 100);`)
	c.awaitAnswer(n, "heap", "heap 18")
}

// probeUnderRunc runs the bundle in dir with Docker's defaults, and stops it as Docker would.
func probeUnderRunc(t *testing.T, dir string) map[string]string {
	var config map[string]any
	text, err := os.ReadFile(dir + "/bundle/config.json")
	if err := errors.Join(err, json.Unmarshal(text, &config)); err != nil {
		t.Fatal(err)
	}
	capabilities := strings.Fields("CAP_CHOWN CAP_DAC_OVERRIDE CAP_FSETID CAP_FOWNER CAP_MKNOD CAP_NET_RAW CAP_SETGID CAP_SETUID " +
		"CAP_SETFCAP CAP_SETPCAP CAP_NET_BIND_SERVICE CAP_SYS_CHROOT CAP_KILL CAP_AUDIT_WRITE")
	process, linux := config["process"].(map[string]any), config["linux"].(map[string]any)
	process["terminal"], process["noNewPrivileges"], process["rlimits"] = false, false, nil
	process["capabilities"] = map[string]any{"bounding": capabilities, "effective": capabilities, "permitted": capabilities}
	process["user"].(map[string]any)["additionalGids"] = []int{50, 1001}
	linux["resources"] = map[string]any{"memory": map[string]any{"limit": 96 << 20}}
	linux["maskedPaths"] = []string{"/proc/kcore", "/proc/keys", "/proc/timer_list"}
	if namespaces := linux["namespaces"].([]any); !strings.Contains(fmt.Sprint(namespaces), "cgroup") {
		linux["namespaces"] = append(namespaces, map[string]any{"type": "cgroup"})
	}
	text, _ = json.Marshal(config)
	log, err := os.Create(dir + "/log")
	if err := errors.Join(err, os.WriteFile(dir+"/bundle/config.json", text, 0o600)); err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	name := "covey-test-" + rand.Text()
	runc := func(args ...string) *exec.Cmd {
		return exec.Command("/usr/sbin/runc", append([]string{"--root", dir + "/state"}, args...)...)
	}
	cmd := runc("run", "--bundle", dir+"/bundle", name)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := startProcess(cmd); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = runc("delete", "--force", name).Run(), cmd.Wait() }()
	var found map[string]string
	awaitKey := func(key string) {
		testenv.Poll(t, func() error {
			text := string(tail(dir+"/log", 1<<16))
			if found = parseProbe(text); found[key] == "" {
				return fmt.Errorf("no %s under runc: %s", key, text)
			}
			return nil
		})
	}
	awaitKey("serving")
	if out, err := runc("kill", name, config["annotations"].(map[string]any)["org.opencontainers.image.stopSignal"].(string)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	awaitKey("stop")
	return found
}

func parseProbe(log string) map[string]string {
	found := map[string]string{}
	for _, match := range regexp.MustCompile(`probe ([a-z/ -]+)=(.*);`).FindAllStringSubmatch(log, -1) {
		found[match[1]] = match[2]
	}
	return found
}

func compareProbes(t *testing.T, got, runc map[string]string) {
	guide, err := os.ReadFile("../../docs/guides/images.md")
	if err != nil {
		t.Fatal(err)
	}
	want := maps.Clone(runc)
	for key, known := range knownDifferences {
		if want[key] = known[0]; !strings.Contains(string(guide), known[1]) {
			t.Errorf("the guide does not mention %q", known[1])
		}
	}
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if got[key] != want[key] {
			t.Errorf("%s is %q, want %q; runc has %q", key, got[key], want[key], runc[key])
		}
	}
	t.Log(got)
}
