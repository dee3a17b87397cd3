package chaos

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// network connects namespaces by a bridge in the namespace of the test, which is on it,
// too. nftables loses what it is told to, without a word, as a broken switch does, and in
// one direction only if need be.
type network struct {
	t    *testing.T
	home *os.File // the namespace of the test

	mu   sync.Mutex
	cuts map[direction]int // guarded by mu; by how many faults
}

// direction is a way that packets take.
type direction struct{ from, to netip.Addr }

const (
	// bridge is the name of the bridge, and of the table of what it does not carry.
	bridge = "storm"
	// loses is the rule of that table.
	loses = `table bridge storm {
	set cuts { type ipv4_addr . ipv4_addr; }
	chain forward { type filter hook forward priority 0; ip saddr . ip daddr @cuts drop; }
}`
)

// newNetwork makes a network that the test itself is on, under the given address.
func newNetwork(t *testing.T, own netip.Addr) *network {
	t.Helper()
	home, err := namespace()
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
		err = n.run(home, "nft -f -", loses)
	}
	if err != nil {
		t.Fatalf("make a network: %v", err)
	}
	return n
}

// join makes a network namespace that is on the network, and returns a descriptor of it.
func (n *network) join(name string, addr netip.Addr) (*os.File, error) {
	ns, err := newNamespace()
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

// leave takes a namespace off the network. The kernel would do it some time after the end
// of the namespace, and another one of that name could not join before.
func (n *network) leave(name string) {
	if err := n.run(n.home, "ip -batch -", "link delete "+name); err != nil {
		n.t.Errorf("take %s off the network: %v", name, err)
	}
}

// run has a program work off lines in a namespace.
func (n *network) run(ns *os.File, program string, lines ...string) error {
	words := strings.Fields(program)
	cmd := exec.Command(words[0], words[1:]...)
	var out strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(strings.Join(lines, "\n")+"\n"), &out, &out
	err := startIn(ns, cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(out.String()))
	}
	return nil
}

// cut loses what goes from each of some to each of the others, until heal is called.
func (n *network) cut(from, to []netip.Addr) (heal func()) {
	n.change("add", from, to)
	return func() { n.change("delete", from, to) }
}

// change adds to what is lost, or deletes from it what no other fault wants lost.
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
				lines = append(lines, fmt.Sprintf("%s element bridge %s cuts { %s . %s }", verb, bridge, a, b))
			}
			if verb == "add" {
				n.cuts[d]++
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
