package vm

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

const (
	root = "../.."
	// These variables name the packages of this commit and of the one in scripts/build-previous.
	current, previous = "COVEY_VM_PACKAGE", "COVEY_VM_PREVIOUS"
	// subnet is reserved for documentation. Like a rented server's, its addresses are not private.
	subnet  = "198.51.100"
	gateway = subnet + ".1"
	// patience only keeps a broken test from hanging.
	patience = 10 * time.Minute
	// An emulated processor is dozens of times slower than a real one, so the handshakes of a cluster
	// would outlast Raft's timeouts. Its guests' clocks are therefore slowed down too.
	realTime, clusterSlowdown = 1, 5
	// kernelOptions save emulated work. With random addresses, QEMU would translate each library
	// again for each process.
	kernelOptions = "root=/dev/nvme0n1 rootwait rw quiet norandmaps mitigations=off no_timer_check tsc=reliable cryptomgr.notests rootflags=noinit_itable"
)

// given returns a path that scripts/test-vm has prepared.
func given(t *testing.T, variable string) string {
	t.Helper()
	path := os.Getenv(variable)
	if path == "" {
		t.Skipf("%s is not set; run make test-vm", variable)
	}
	return path
}

// output runs a command. Its error includes all that the command printed.
func output(cmd *exec.Cmd) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, testenv.Timeout
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, &stdout, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

// shell runs a script outside the guests.
func shell(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := output(exec.Command("bash", append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)...))
	check(t, err)
	return out
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await polls rarely, because each try costs a guest much of its time.
func await(t *testing.T, what string, try func() error) {
	t.Helper()
	testenv.Within(t, patience, what, func() error {
		err := try()
		if err != nil {
			time.Sleep(time.Second) // sleeps to leave the processors to the guests
		}
		return err
	})
}

// guest is a server with one processor. A test may change its memory and options before powerOn.
type guest struct {
	t          *testing.T
	name, ip   string
	mac        string
	image, dir string
	mib        int
	// slowdown is how many times slower than real time the guest's clocks have run since epoch.
	slowdown int
	epoch    time.Time
	// options are added to the kernel's command line.
	options string
	qemu    *exec.Cmd // nil while the power is off
}

// lan connects the guests of all tests. It ends with the process's network namespace.
var lan struct {
	sync.Mutex
	guests int
}

// plugIn returns the number of a new port on the switch.
func plugIn(t *testing.T) int {
	lan.Lock()
	defer lan.Unlock()
	if lan.guests == 0 {
		if routes := shell(t, "ip route show table all | grep -vw lo || true"); routes != "" {
			t.Fatalf("the guests need an empty network namespace, as make test-vm creates, but there are routes:\n%s", routes)
		}
		shell(t, `ip link set lo up; ip link add switch address 52:54:00:00:01:00 type bridge; ip address add $1/24 dev switch; ip link set switch up`, gateway)
	}
	lan.guests++
	return lan.guests
}

// newGuest returns the only server of a test. It keeps one processor busy, so the test runs beside others.
func newGuest(t *testing.T, slowdown int) *guest {
	t.Parallel()
	return newGuests(t, 1, slowdown)[0]
}

// newGuests returns servers with new disks on one switch. Their power is off.
func newGuests(t *testing.T, n, slowdown int) []*guest {
	image, epoch := given(t, "COVEY_VM_IMAGE"), time.Now()
	var guests []*guest
	for range n {
		i := plugIn(t)
		g := &guest{
			t: t, name: fmt.Sprint("node-", i), ip: fmt.Sprint(subnet, ".", 10+i), mac: fmt.Sprintf("52:54:00:00:00:%02x", i),
			image: image, dir: t.TempDir(), mib: 1024, slowdown: slowdown, epoch: epoch, options: "cloud-init=disabled",
		}
		shell(t, `qemu-img create -q -f qcow2 -F raw -b "$1/disk" "$2/disk"; ip tuntap add $3 mode tap; ip link set $3 master switch up`, image, g.dir, g.name)
		t.Cleanup(g.discard)
		guests = append(guests, g)
	}
	return guests
}

// powerOn returns at once.
func (g *guest) powerOn() {
	options := fmt.Sprintf("%s console=ttyS0 net.ifnames=0 ip=%s::%s:255.255.255.0::eth0:off systemd.hostname=%s %s", kernelOptions, g.ip, gateway, g.name, g.options)
	g.qemu = exec.Command("qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", fmt.Sprint(g.mib),
		"-nodefaults", "-display", "none", "-serial", "file:"+g.dir+"/console", "-kernel", g.image+"/kernel", "-append", options,
		"-drive", "if=none,id=disk,file="+g.dir+"/disk", "-device", "nvme,drive=disk,serial=disk", "-device", "virtio-rng-pci",
		"-netdev", "tap,id=net,script=no,downscript=no,ifname="+g.name, "-device", "virtio-net-pci,netdev=net,romfile=,mac="+g.mac)
	g.qemu.Stderr, g.qemu.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	now := g.epoch.Add(time.Since(g.epoch) / time.Duration(g.slowdown))
	g.qemu.Env = []string{
		"LD_PRELOAD=" + shell(g.t, "faketime -m now printenv LD_PRELOAD"), "TZ=UTC",
		fmt.Sprintf("FAKETIME=@%s x%g", now.UTC().Format(time.DateTime), 1/float64(g.slowdown)),
	}
	check(g.t, g.qemu.Start())
}

// awaitLogin returns the ID of the boot in which a login succeeds.
func (g *guest) awaitLogin() (boot string) {
	g.t.Helper()
	await(g.t, "log in to "+g.name, func() (err error) {
		boot, err = g.try("cat /proc/sys/kernel/random/boot_id")
		return err
	})
	return boot
}

// reboot shuts down in order, and returns once a login succeeds again.
func (g *guest) reboot() {
	g.t.Helper()
	before := g.awaitLogin()
	_, _ = g.try("sudo systemctl reboot") // it may end the login first
	await(g.t, "reboot "+g.name, func() error {
		if g.awaitLogin() == before {
			return fmt.Errorf("it is still in boot %s", before)
		}
		return nil
	})
}

// cutPower stops all guests at the same moment.
func cutPower(guests ...*guest) {
	for _, g := range guests {
		check(g.t, g.qemu.Process.Kill())
	}
	for _, g := range guests {
		_ = g.qemu.Wait() // it reports the signal
		g.qemu = nil
	}
}

func (g *guest) discard() {
	if g.t.Failed() {
		journal, err := g.try("sudo journalctl --unit covey --lines 60 --output cat")
		g.t.Logf("%s: %v\n%s\n%s", g.name, err, journal, shell(g.t, `tail -n 15 "$1/console" || true`, g.dir))
	}
	if g.qemu != nil {
		cutPower(g)
	}
	shell(g.t, "ip link delete $1", g.name)
}

// login returns a command that runs a script in a new ssh login of an ordinary user, who may use sudo.
func (g *guest) login(ctx context.Context, script string) *exec.Cmd {
	return exec.CommandContext(ctx, "ssh", "-F", "none", "-i", g.image+"/key", "-oBatchMode=yes", "-oLogLevel=error", "-oIdentitiesOnly=yes",
		"-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oKexAlgorithms=curve25519-sha256", "-caes128-gcm@openssh.com",
		"-oConnectTimeout=60", "-oServerAliveInterval=5", "-oServerAliveCountMax=60", "admin@"+g.ip, "set -e\n"+script)
}

func (g *guest) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
	defer cancel()
	return output(g.login(ctx, script))
}

// run is try for a script that must succeed.
func (g *guest) run(script string) string {
	g.t.Helper()
	out, err := g.try(script)
	check(g.t, err)
	return out
}

func (g *guest) api() string { return net.JoinHostPort(g.ip, "7070") }

// publish serves a directory to the guests, and returns its URL.
func publish(t *testing.T, dir string) string {
	listener, err := net.Listen("tcp", gateway+":0")
	check(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.FileServer(http.Dir(dir))}}
	server.Start()
	t.Cleanup(server.Close)
	return server.URL + "/"
}

// installCommand returns a command line that downloads and installs a package, as root.
func installCommand(t *testing.T, variable string) string {
	dir, name := filepath.Split(given(t, variable))
	return "cd /var/tmp && curl -fsS -o covey.deb " + publish(t, dir) + name + " && apt install -y --allow-downgrades ./covey.deb"
}

// fromGuide is fromPage for the operations guide.
func fromGuide(t *testing.T, heading, text string) string {
	t.Helper()
	return fromPage(t, "docs/guides/operations.md", heading, text)
}

// fromPage returns the first code block after a heading of a page that contains text.
func fromPage(t *testing.T, name, heading, text string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, name))
	check(t, err)
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	for i, block := range strings.Split(section, "```") {
		if _, code, _ := strings.Cut(block, "\n"); i%2 == 1 && strings.Contains(code, text) {
			return code
		}
	}
	t.Fatalf("%s has no code with %q under %q", name, text, heading)
	return ""
}
