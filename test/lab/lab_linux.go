// Package lab runs real nodes on separate hosts, which are joined by links with a rate, a delay and a queue.
// It needs root and iproute2.
//
// Each host is a network namespace, and none has a route out. The hosts form a tree:
//
//	l := lab.New(t, "bin/covey")
//	office := l.Host("office", lab.Link{Up: 100, RoundTrip: 30 * time.Millisecond}, nil)
//	servers := l.Servers(3, lab.LAN, office)
//
// The lab routes, and has no bridge. Over a bridge, Linux holds a sender back as soon as a few of its packets
// wait anywhere, so no queue would ever fill. A Lab is not safe for concurrent use, but the commands of its hosts are.
package lab

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/test/netns"
)

// T is the part of [testing.TB] that a Lab needs.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
	Cleanup(func())
	TempDir() string
}

// Link joins a host to its parent.
type Link struct {
	// Up and Down are in Mbit/s. Down defaults to Up.
	Up, Down float64
	// RoundTrip is what the link adds. Queue is how long packets may wait in each direction, by default 50 ms.
	RoundTrip, Queue time.Duration
}

// LAN is a link to a switch.
var LAN = Link{Up: 1000, Queue: 10 * time.Millisecond}

// OnWire returns how long bytes take at mbit Mbit/s, with the headers of their packets.
func OnWire(bytes int64, mbit float64) time.Duration {
	return time.Duration(float64(bytes) * 8000 / mbit * 1514 / 1448)
}

// Lab is a network of hosts. It ends with its T.
type Lab struct {
	t     T
	covey string
	dir   string
	// Hosts begins with the root, which has no link. Nodes holds the hosts that run one.
	Hosts, Nodes []*Host
	token        string
}

// Host is a machine or a router.
type Host struct {
	Name, IP string
	Link     Link
	lab      *Lab
	parent   *Host
	ns       *os.File
	node     *exec.Cmd
}

// New returns a lab whose nodes run the program covey.
func New(t T, covey string) *Lab {
	l := &Lab{t: t, covey: covey, dir: t.TempDir()}
	l.add("core")
	return l
}

func (l *Lab) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatalf("%v", err)
	}
}

func (l *Lab) add(name string) *Host {
	ns, err := netns.New()
	l.check(err)
	l.t.Cleanup(func() { _ = ns.Close() })
	h := &Host{Name: name, IP: fmt.Sprint("10.77.0.", len(l.Hosts)+1), lab: l, ns: ns}
	l.Hosts = append(l.Hosts, h)
	h.Shell("ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6 || true")
	return h
}

// Host adds a host behind another, or behind the root if that is nil.
func (l *Lab) Host(name string, link Link, behind *Host) *Host {
	h := l.add(name)
	h.parent = cmp.Or(behind, l.Hosts[0])
	if link.RoundTrip > 0 {
		h.layCable(link.RoundTrip / 2)
	} else {
		h.Shell("ip link add name eth0 type veth peer name %s netns /proc/%d/fd/%d", name, os.Getpid(), h.parent.ns.Fd())
	}
	// Packets travel in bundles, to spare the CPUs.
	const up = "ip address add %s/32 dev %s; ip link set dev %[2]s gso_max_size 16000 txqueuelen 10000 up"
	h.Shell(up, h.IP, "eth0")
	h.parent.Shell(up, h.parent.IP, name)
	h.Shape(link)
	h.Shell("ip route add default via %s dev eth0 onlink congctl cubic", h.parent.IP)
	for hop := h; hop.parent != nil; hop = hop.parent {
		hop.parent.Shell("ip route add %s via %s dev %s onlink congctl cubic", h.IP, hop.IP, hop.Name)
	}
	return h
}

// layCable passes the packets between a host and its parent through this process, because not every kernel has netem.
func (h *Host) layCable(delay time.Duration) {
	own, err := netns.TUN(h.ns, "eth0", true)
	h.lab.check(err)
	parents, err := netns.TUN(h.parent.ns, h.Name, true)
	h.lab.check(err)
	var carrying sync.WaitGroup
	carrying.Go(func() { carry(own, parents, delay) })
	carrying.Go(func() { carry(parents, own, delay) })
	h.lab.t.Cleanup(func() {
		_ = errors.Join(own.Close(), parents.Close())
		carrying.Wait()
	})
}

// carry delays packets until from is closed.
func carry(from, to *os.File, delay time.Duration) {
	type packet struct {
		data    []byte
		arrives time.Time
	}
	flying := make(chan packet, 1<<14) // more than 10 Gbit/s have in flight
	var arriving sync.WaitGroup
	defer arriving.Wait()
	defer close(flying)
	arriving.Go(func() {
		for p := range flying {
			time.Sleep(time.Until(p.arrives)) // sleeps as a cable does
			_, _ = to.Write(p.data)           // a packet may get lost
		}
	})
	for buffer := make([]byte, 70_000); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		flying <- packet{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
	}
}

// Shape changes the rates and the queue of the host's link, but not its delay.
func (h *Host) Shape(link Link) {
	link.Down = cmp.Or(link.Down, link.Up)
	link.Queue = cmp.Or(link.Queue, 50*time.Millisecond)
	h.Link = link
	limit := func(on *Host, device string, mbit float64) {
		on.Shell("tc qdisc replace dev %s root tbf rate %gmbit burst %d limit %d", device, mbit, int(max(mbit*500, 3200)), int(max(mbit*125_000*link.Queue.Seconds(), 32000)))
	}
	limit(h, "eth0", link.Up)
	limit(h.parent, h.Name, link.Down)
}

// Unlimited lifts all rates while setUp runs.
func (l *Lab) Unlimited(setUp func()) {
	for _, h := range l.Hosts[1:] {
		defer h.Shape(h.Link)
		h.Shape(Link{Up: 10_000, RoundTrip: h.Link.RoundTrip})
	}
	setUp()
}

// Traffic counts the bytes on a host's link, with the headers that they would have on a wire.
type Traffic struct{ Up, Down int64 }

// Measure returns how long work takes, and the traffic on each link meanwhile.
func (l *Lab) Measure(work func()) (time.Duration, map[*Host]Traffic) {
	all := map[*Host]Traffic{}
	for _, h := range l.Hosts[1:] {
		all[h] = h.traffic()
	}
	began := time.Now()
	work()
	took := time.Since(began)
	for _, h := range l.Hosts[1:] {
		now := h.traffic()
		all[h] = Traffic{now.Up - all[h].Up, now.Down - all[h].Down}
	}
	return took, all
}

func (h *Host) traffic() Traffic {
	sent := func(by *Host, device string) int64 {
		var queues []struct{ Bytes int64 }
		h.lab.check(json.Unmarshal([]byte(by.Shell("tc -s -j qdisc show dev %s", device)), &queues))
		return queues[0].Bytes
	}
	return Traffic{sent(h, "eth0"), sent(h.parent, h.Name)}
}

// Shell runs a script on the host, and returns its output. It fails the T if the script fails.
func (h *Host) Shell(format string, args ...any) string {
	h.lab.t.Helper()
	out, err := h.Run("sh", "-ec", fmt.Sprintf(format, args...))
	h.lab.check(err)
	return out
}

// Run runs a program on the host, and returns its standard output. An error includes its standard error.
// The program's environment makes covey talk to the first server.
func (h *Host) Run(program string, args ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Env = h.lab.environment()
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	err := h.start(cmd)
	if err == nil {
		defer time.AfterFunc(commandTimeout, func() { _ = cmd.Process.Kill() }).Stop()
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s %q on %s: %w: %.4000s", program, args, h.Name, err, stderr.Bytes())
	}
	return stdout.String(), err
}

// commandTimeout ends a command that hangs.
const commandTimeout = 20 * time.Minute

// Start starts cmd on the host. It is killed when the T ends, and the caller must not wait for it.
func (h *Host) Start(cmd *exec.Cmd) {
	h.lab.check(h.start(cmd))
	h.lab.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
	})
}

func (h *Host) start(cmd *exec.Cmd) error {
	cmd.Dir = h.lab.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
	return netns.Start(h.ns, cmd)
}
