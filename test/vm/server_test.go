package vm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
)

// runtimes leaves out Node.js, whose prewarmed processes take minutes under emulation.
const runtimes = "runtimes: [go, python, exec]"

func TestVMOneServer(t *testing.T) {
	g := newGuest(t, realTime)
	g.powerOn()
	g.awaitLogin()
	g.run("sudo sh -c '" + installCommand(t, current) + "'; echo '" + runtimes + "' | sudo tee -a /etc/covey/node.yaml")
	startByHand(g)

	expect(t, "systemd reports a node without a cluster as failed",
		g.run("sudo systemctl start covey || systemctl show -P ExecMainStatus covey; sudo systemctl reset-failed covey"), "78")
	expect(t, "the node serves as soon as systemd has started it",
		g.run("{\n"+fromGuide(t, "Operating a cluster", "systemctl enable")+"} >&2; curl -so /dev/null -w '%{http_code}' localhost:7070/readyz"), "200")
	l := logIn(g)
	expectPart(t, "the service has the full sandbox", l.covey("node", "list", "-o", "json"), `"sandbox": "full"`)
	hello := fromPage(t, "docs/guides/python.md", "Writing functions in Python", "def handler")
	l.deploy("hello", folder(t, "main.py", hello))
	expect(t, "the Python guide's first function runs", l.invoke("hello", `{"name":"you"}`), `{"greeting":"Hello, you!"}`)
	runFunctions(g, l)
	restartDuringCall(g, l)
	l.survivePowerCut(g)
	expect(t, "nor the image", l.invoke("box", "{}"), "hello")
	expect(t, "stopping leaves no cgroup, process, folder or disk behind", g.run(`sudo systemctl stop covey
		sudo find /sys/fs/cgroup /dev/shm /tmp -name 'covey*'; ps -eo uid=,args= | awk '$1 > 65534'; sudo losetup -a`), "")
	expect(t, "removing the package stops the service and keeps the data", g.run(`sudo systemctl start covey; sudo apt-get remove -y covey >&2
		systemctl is-active covey || sudo ls /var/lib/covey/admin.token`), "inactive\n/var/lib/covey/admin.token")
}

func TestVMManagedRuntime(t *testing.T) {
	g := newGuest(t, realTime)
	g.powerOn()
	g.awaitLogin()
	g.run("sudo sh -c '" + installCommand(t, current) + "'; echo 'runtimes: [managed]' | sudo tee -a /etc/covey/node.yaml")
	g.run(fromGuide(t, "Operating a cluster", "systemctl enable"))
	l := logIn(g)
	l.covey("runtime", "install", "python3.12", "--from", os.Getenv("COVEY_VM_RUNTIMES")+":python3.12")
	l.deploy("old", folder(t, "main.py", "import sys\ndef handler(event, context): return sys.version[:4]\n", ".python-version", "3.12"))
	expect(t, "a function runs on a Python that the machine lacks", l.invoke("old", "{}"), "3.12")
	g.run("sudo systemctl restart covey")
	l.awaitHealthy(g)
	expect(t, "it does after a restart", l.invoke("old", "{}"), "3.12")
}

// startByHand starts a node in each of the ways that do without the packaged unit.
func startByHand(g *guest) {
	t := g.t
	script, err := os.ReadFile("testdata/by-hand.sh")
	check(t, err)
	start := func(how string) string { return g.run(string(script) + how) }

	out := start("from_login")
	expectPart(t, "`sudo covey start --init` has the full sandbox", out, `"sandbox": "full"`)
	expectPart(t, "it leaves the login's cgroup as it was", out, "login: domain []")
	out = start("from_wrapper")
	expectPart(t, "a unit with a wrapper script has the full sandbox", out, `"sandbox": "full"`)
	expectPart(t, "it stays within that unit", out, "outside the unit: []")
	expectPart(t, "a privileged container has the full sandbox", start("from_container"), `"sandbox": "full"`)
}

func runFunctions(g *guest, l *laptop) {
	t := g.t
	l.covey("app", "limits", "default", "--private-network", g.ip+":22")
	l.deploy("probe", "testdata/probe.py", "--memory", "128MiB", "--set", "network=_outbound:22,"+g.ip+":22")
	l.deploy("node", folder(t, "show", "#!/usr/bin/node\nconsole.log(process.constrainedMemory() / 2 ** 20);\n"), "--runtime", "exec", "--memory", "192MiB")
	l.deploy("box", "--image", busyboxImage(g, "echo hello >/file && read a </file && echo $a"), "--runtime", "exec", "--set", "scratch=32MiB")

	expect(t, "Python runs", l.invoke("probe", "{}"), "hello")
	expect(t, "Node.js sees its memory limit", l.invoke("node", "{}"), "192")
	expect(t, "an image runs, with a scratch disk", l.invoke("box", "{}"), "hello")
	expect(t, "a function reaches a name that only systemd-resolved knows", l.invoke("probe", `{"reach": "_outbound"}`), "SSH")
	expectPart(t, "it reaches nothing else", l.invoke("probe", `{"reach": "127.0.0.1"}`), "refused")
	g.run("sudo systemctl daemon-reload")
	expect(t, "the kernel holds its limit, also after daemon-reload", l.invoke("probe", `{"read": "/sys/fs/cgroup/memory.max"}`), fmt.Sprint(128<<20))
	expectPart(t, "a call that takes too much memory is told so", l.invoke("probe", `{"take": 400}`), "memory limit")
	expect(t, "the service outlives that", l.invoke("probe", "{}")+g.run("systemctl show -P NRestarts covey"), "hello0")

	// Their limits add up to twice the machine.
	const tiny = 8
	for i := range tiny {
		l.deploy(fmt.Sprint("tiny-", i), "testdata/probe.py", "--no-check")
	}
	c, cold := l.client(g), 0
	for i := range 2 * tiny {
		reply, err := c.Invoke(t.Context(), &client.Call{App: "default", Function: fmt.Sprint("tiny-", i%tiny), ContentType: "application/json", Body: []byte("{}")})
		check(t, err)
		if i >= tiny && reply.Cold {
			cold++
		}
	}
	expect(t, "1 GiB keeps eight small functions warm", fmt.Sprint(cold, " cold"), "0 cold")
}

// busyboxImage returns an archive as docker save writes it, whose command is a shell script.
func busyboxImage(g *guest, script string) string {
	busybox, err := g.login(g.t.Context(), "cat /usr/bin/busybox").Output()
	check(g.t, err)
	dir := folder(g.t, "sh", string(busybox), "manifest.json", `[{"Config": "config.json", "Layers": ["layer.tar"]}]`)
	shell(g.t, `cd "$1"; tar -cf layer.tar sh
		printf '{"architecture": "amd64", "os": "linux", "config": {"Cmd": ["/sh", "-c", "%s"]}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%.64s"]}}' \
			"$2" "$(sha256sum layer.tar)" >config.json
		tar -cf image.tar manifest.json config.json layer.tar`, dir, script)
	return dir + "/image.tar"
}

func restartDuringCall(g *guest, l *laptop) {
	answer := make(chan string, 1)
	go func() { answer <- l.invoke("probe", `{"sleep": 20}`) }()
	await(g.t, "the call begins", func() error {
		if log := l.covey("logs", "probe"); !strings.Contains(log, "asleep") {
			return fmt.Errorf("its log is %q", log)
		}
		return nil
	})
	g.run("sudo systemctl restart covey")
	expect(g.t, "`systemctl restart` lets a call finish", <-answer, "hello")
	l.awaitHealthy(g)
}
