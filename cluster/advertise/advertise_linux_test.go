package advertise_test

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/cluster/advertise"
	"github.com/covey-dev/covey/test/testenv"
)

// machine has Docker's bridge, and two interfaces without addresses.
const machine = `link set lo up; link add docker0 up type bridge; addr add 172.17.0.1/16 dev docker0
	link add eth0 up type veth peer name eth1; link set eth1 up`

// boot is one start of a node, after some commands of ip(8).
type boot struct{ ip, given, bind, peer, listen, want, wantErr string }

func TestIntegrationChoiceFollowsTheRoutesAndLasts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "ip")
	const (
		public  = "addr add 203.0.113.7/24 dev eth0; route add default via 203.0.113.1;"
		private = "addr add 10.1.0.7/24 dev eth1;"
		gone    = "addr flush dev eth1;"
		peer    = "10.1.0.8:7071"
	)
	for name, boots := range map[string][]boot{
		"default route":      {{ip: private + public, want: "203.0.113.7"}},
		"route to the peers": {{ip: public + private, peer: peer, want: "10.1.0.7"}, {want: "10.1.0.7"}},
		"no route to them":   {{peer: peer, wantErr: "no route to the other nodes"}},
		"bound":              {{ip: public + private, bind: "10.1.0.7:7071", want: "10.1.0.7"}},
		"offline":            {{ip: private, want: "10.1.0.7"}},
		"offline, ambiguous": {{ip: private + "addr add 10.2.0.7/24 dev eth0", wantErr: "set advertise"}},
		"network comes late": {{want: "127.0.0.1"}, {ip: public, want: "203.0.113.7"}},
		"IPv6": {{
			ip: "addr add fd00::7/64 dev eth0 nodad; addr add fd01::7/64 dev eth1 nodad; route add default via fd00::1", want: "fd00::7",
		}},
		"given once": {{ip: public + private, given: "10.1.0.7", want: "10.1.0.7"}, {want: "10.1.0.7"}},
		"behind NAT": {
			{ip: private, given: "198.51.100.7", want: "198.51.100.7"},
			{peer: peer, want: "198.51.100.7"},
			{given: "node.example", want: "node.example"},
			{peer: peer, want: "node.example"},
		},
		"new lease": {
			{ip: private, want: "10.1.0.7"},
			{ip: gone + "addr add 10.1.0.20/24 dev eth1", want: "10.1.0.20"},
			{ip: gone + public + "addr add 10.1.0.30/24 dev eth1", peer: peer, want: "10.1.0.30"},
		},
		"moved away from the peers": {
			{ip: public + private, peer: peer, want: "10.1.0.7"},
			{ip: gone + "route add local 10.1.0.8 dev lo src 203.0.113.7", listen: peer, peer: peer, want: "203.0.113.7"},
		},
		"VPN not up yet": {
			{ip: public + private, peer: peer, want: "10.1.0.7"},
			{ip: gone, peer: peer, want: "10.1.0.7"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runtime.LockOSThread() // the thread and its namespace end with the test
			if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
				t.Fatal(err)
			}
			ip(t, machine)
			dir := t.TempDir()
			for _, b := range boots {
				b.check(t, dir)
			}
		})
	}
}

func TestIntegrationGossipAvoidsTheLoopbackAddressOfItsOwnName(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "ip")
	const (
		offline = "addr add 203.0.113.7/24 dev eth0; addr add 10.1.0.7/24 dev eth1;"
		online  = offline + "route add default via 203.0.113.1"
	)
	hosts := map[string]string{"debian": "127.0.1.1", "real": "10.1.0.7", "localhost": "127.0.0.1"}
	lookup := func(_ context.Context, _, name string) ([]net.IP, error) {
		return []net.IP{net.ParseIP(hosts[name])}, nil
	}
	for name, b := range map[string]boot{
		"first node":     {ip: online, given: "debian", want: "203.0.113.7"},
		"with peers":     {ip: online, given: "debian", peer: "127.0.1.1:7072 10.1.0.8:7071", want: "10.1.0.7"},
		"bound":          {ip: online, given: "debian", bind: "10.1.0.7:7072", want: "10.1.0.7"},
		"ambiguous":      {ip: offline, given: "debian", wantErr: "/etc/hosts"},
		"a real address": {ip: online, given: "real", want: "real"},
		"on purpose":     {ip: online, given: "localhost", want: "localhost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runtime.LockOSThread() // the thread and its namespace end with the test
			if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
				t.Fatal(err)
			}
			ip(t, machine+";"+b.ip)
			got, err := advertise.ForGossip(t.Context(), advertise.Config{Bind: b.bind, Peers: strings.Fields(b.peer), Lookup: lookup}, b.given)
			if got != b.want || !strings.Contains(fmt.Sprint(err), b.wantErr) {
				t.Errorf("%+v: got %q, %v", b, got, err)
			}
		})
	}
}

func (b boot) check(t *testing.T, dir string) {
	ip(t, b.ip)
	if b.listen != "" {
		l, err := net.Listen("tcp4", b.listen)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
	}
	host, err := advertise.Choose(t.Context(), advertise.Config{DataDir: dir, Given: b.given, Bind: b.bind, Peers: strings.Fields(b.peer)})
	if b.wantErr != "" {
		if err == nil || !strings.Contains(err.Error(), b.wantErr) {
			t.Errorf("%+v: got %+v, %v", b, host, err)
		}
		return
	}
	if err != nil || host.Name != b.want {
		t.Fatalf("%+v: got %+v, %v", b, host, err)
	}
	if err := host.Remember(dir); err != nil {
		t.Fatal(err)
	}
}

func ip(t *testing.T, commands string) {
	t.Helper()
	for line := range strings.Lines(strings.ReplaceAll(commands, ";", "\n")) {
		if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", line, err, out)
		}
	}
}
