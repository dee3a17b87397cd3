package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/netns"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// serverNetwork has the addresses of all serverHosts.
const serverNetwork = "10.77.0.0/16"

// serverHost is a machine for a server, with a network namespace of its own. The test's namespace,
// which has the nodes, routes between those machines.
type serverHost struct {
	t             *testing.T
	ip, link, dir string
	ns            *os.File
	stop          func(syscall.Signal)
}

// enterServerHosts runs the test again in a namespace, as [testnet.Enter] does, and there returns n machines.
func enterServerHosts(t *testing.T, n int) []*serverHost {
	for _, program := range []string{"ip", "nft", "/usr/bin/python3"} {
		testenv.Program(t, program)
	}
	if testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin)) == nil {
		return nil
	}
	shell(t, `echo 1 >/proc/sys/net/ipv4/ip_forward`)
	hosts := make([]*serverHost, n)
	for i := range hosts {
		ns, err := netns.New()
		check(t, err)
		h := &serverHost{t: t, ip: fmt.Sprintf("10.77.%d.2", i+1), link: fmt.Sprint("host", i+1), dir: t.TempDir(), ns: ns, stop: func(syscall.Signal) {}}
		t.Cleanup(func() {
			if h.stop(syscall.SIGKILL); t.Failed() {
				t.Logf("end of the log of %s:\n%s", h.ip, tail(h.dir+"/log", 4<<10))
			}
			_ = ns.Close()
		})
		router := fmt.Sprintf("10.77.%d.1", i+1)
		shell(t, `ip link add "$1" type veth peer name eth0 netns "$2"; ip address add "$3/24" dev "$1"; ip link set "$1" up`,
			h.link, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.Fd()), router)
		inside := exec.Command("sh", "-ec", `ip link set lo up; ip address add "$0/24" dev eth0; ip link set eth0 up; ip route add default via "$1"`, h.ip, router)
		check(t, netns.Do(ns, inside.Run))
		hosts[i] = h
	}
	return hosts
}

// start runs a server on the machine, with its output in the file log.
func (h *serverHost) start(cmd *exec.Cmd) {
	log, err := os.OpenFile(h.dir+"/log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(h.t, err)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(h.t, errors.Join(netns.Start(h.ns, cmd), log.Close()))
	var once sync.Once
	h.stop = func(s syscall.Signal) { once.Do(func() { _, _ = cmd.Process.Signal(s), cmd.Wait() }) }
}

// cut drops the packets between the machine and the other machines. The nodes still reach it.
func (h *serverHost) cut() (heal func()) { return h.drop("forward") }

// silence also drops all that the machine sends to the nodes, as if it had lost its power.
func (h *serverHost) silence() (heal func()) { return h.drop("forward", "input") }

func (h *serverHost) drop(hooks ...string) (heal func()) {
	rules := "add table ip " + h.link
	for _, hook := range hooks {
		rules += fmt.Sprintf("; add chain ip %[1]s on_%[2]s { type filter hook %[2]s priority 0; }; add rule ip %[1]s on_%[2]s iifname %[1]s drop", h.link, hook)
	}
	shell(h.t, `nft "$1"`, rules+fmt.Sprintf("; add rule ip %[1]s on_forward oifname %[1]s drop", h.link))
	return func() { shell(h.t, `nft delete table ip "$1"`, h.link) }
}

// addressesOf returns the machines' addresses, each with a suffix such as a port.
func addressesOf(hosts []*serverHost, suffix string) (all []string) {
	for _, h := range hosts {
		all = append(all, h.ip+suffix)
	}
	return all
}

// hostList returns the machines as a connection's URL has them.
func hostList(hosts []*serverHost) string { return strings.Join(addressesOf(hosts, ""), ",") }
