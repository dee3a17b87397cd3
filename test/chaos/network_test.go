package chaos

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/test/netns"
)

// network connects the nodes' namespaces and the test through a bridge. nftables rules
// silently drop packets in one or both directions, like a broken switch.
type network struct {
	t    *testing.T
	home *os.File // the namespace of the test

	mu      sync.Mutex
	cuts    map[direction]int // guarded by mu; number of active faults
	blocked sync.Map          // the directions with a fault, for the relays
}

// direction is a source and destination pair.
type direction struct{ from, to netip.Addr }

const (
	// bridge names both the bridge and its nftables table.
	bridge = "chaos"
	// dropRule is the rule in that table.
	dropRule = `table bridge chaos {
	set cuts { type ipv4_addr . ipv4_addr; }
	chain forward { type filter hook forward priority 0; ip saddr . ip daddr @cuts drop; }
}`
)

// newNetwork creates a network in which the test has the given address.
func newNetwork(t *testing.T, own netip.Addr) *network {
	t.Helper()
	home, err := netns.Current()
	if err != nil {
		t.Fatalf("make a network: %v", err)
	}
	n := &network{t: t, home: home, cuts: map[direction]int{}}
	t.Cleanup(func() {
		if err := n.run(home, "ip -batch -", "link delete "+bridge); err != nil {
			t.Error(err)
		}
		if err := n.run(home, "nft -f -", "delete table bridge "+bridge); err != nil {
			t.Error(err)
		}
		_ = home.Close()
	})
	err = n.run(home, "ip -batch -", "link set lo up", "link add "+bridge+" type bridge",
		fmt.Sprintf("address add %s/24 dev %s", own, bridge), "link set "+bridge+" up")
	if err == nil {
		err = n.run(home, "nft -f -", dropRule)
	}
	if err != nil {
		t.Fatalf("make a network: %v", err)
	}
	return n
}

// join creates a namespace attached to the network and returns its descriptor.
func (n *network) join(name string, addr netip.Addr) (*os.File, error) {
	ns, err := netns.New()
	if err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	err = n.run(ns, "ip -batch -", "link set lo up",
		fmt.Sprintf("link add eth0 type veth peer name %s netns /proc/%d/fd/%d", name, os.Getpid(), n.home.Fd()),
		fmt.Sprintf("address add %s/24 dev eth0", addr), "link set eth0 up")
	if err == nil {
		err = n.run(n.home, "ip -batch -", fmt.Sprintf("link set %s master %s up", name, bridge))
	}
	if err != nil {
		_ = ns.Close()
		return nil, err
	}
	return ns, nil
}

// leave detaches a namespace. The kernel would do so only after a delay, during which
// the name could not be reused.
func (n *network) leave(name string) {
	if err := n.run(n.home, "ip -batch -", "link delete "+name); err != nil {
		n.t.Errorf("take %s off the network: %v", name, err)
	}
}

// run feeds lines to a program in a namespace.
func (n *network) run(ns *os.File, program string, lines ...string) error {
	words := strings.Fields(program)
	cmd := exec.Command(words[0], words[1:]...)
	var out strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(strings.Join(lines, "\n")+"\n"), &out, &out
	err := netns.Start(ns, cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(out.String()))
	}
	return nil
}

// cut drops packets from one group of nodes to another until heal is called.
func (n *network) cut(from, to []netip.Addr) (heal func()) {
	n.change("add", from, to)
	return func() { n.change("delete", from, to) }
}

// change adds blocked directions, or removes those that no other fault still needs.
func (n *network) change(verb string, from, to []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var lines []string
	for _, a := range from {
		for _, b := range to {
			d := direction{a, b}
			if verb == "delete" {
				n.cuts[d]--
			}
			if n.cuts[d] == 0 {
				n.blocked.Delete(d)
				lines = append(lines, fmt.Sprintf("%s element bridge %s cuts { %s . %s }", verb, bridge, a, b))
			}
			if verb == "add" {
				n.cuts[d]++
				n.blocked.Store(d, true)
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	if err := n.run(n.home, "nft -f -", lines...); err != nil {
		n.t.Errorf("cut the network: %v", err)
	}
}
