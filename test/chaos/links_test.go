package chaos

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/covey-dev/covey/test/netns"
)

const (
	// linkMTU is large, because each packet costs the test two system calls.
	linkMTU = 16000
	// routerBuffer is how long a large packet may queue. Small ones get twice that, as with fair queueing.
	routerBuffer = 50 * time.Millisecond
	// linkPackets bounds the packets in flight in one direction.
	linkPackets = 4096
)

// link describes each direction between two nodes.
type link struct {
	roundTrip time.Duration
	mbit      int64
}

// carry returns how long bytes take on the link.
func (l link) carry(bytes int64) time.Duration { return time.Duration(bytes * 8000 / l.mbit) }

type packet struct {
	data    []byte
	arrives time.Time
}

// separate moves the traffic between the machines to links with delay and a limited bandwidth. It
// passes through the test, because not every kernel has netem. Clients keep the bridge.
func (n *network) separate(machines []*machine, l link) {
	var relays sync.WaitGroup
	n.t.Cleanup(relays.Wait)
	devices := map[netip.Addr]*os.File{}
	for _, m := range machines {
		device, err := netns.TUN(m.ns, "far", false)
		if err != nil {
			n.t.Fatalf("make a link for %s: %v", m.name, err)
		}
		n.t.Cleanup(func() { _ = device.Close() })
		devices[m.addr] = device
	}
	for _, m := range machines {
		relays.Go(func() { n.relay(m.addr, devices, l) })
		lines := []string{fmt.Sprintf("link set far mtu %d txqueuelen %d up", linkMTU, linkPackets)}
		for peer := range devices {
			lines = append(lines, fmt.Sprintf("route add %s dev far src %s", peer, m.addr))
		}
		if err := n.run(m.ns, "ip -batch -", lines...); err != nil {
			n.t.Fatal(err)
		}
	}
}

// relay carries one machine's packets until its device is closed.
func (n *network) relay(from netip.Addr, devices map[netip.Addr]*os.File, l link) {
	var arrivals sync.WaitGroup
	defer arrivals.Wait()
	flying := map[netip.Addr]chan packet{}
	for to, device := range devices {
		packets := make(chan packet, linkPackets)
		defer close(packets)
		flying[to] = packets
		arrivals.Go(func() {
			for p := range packets {
				time.Sleep(time.Until(p.arrives)) // sleeps as a cable does
				_, _ = device.Write(p.data)       // a packet may get lost
			}
		})
	}
	busyUntil := map[netip.Addr]time.Time{}
	buffer := make([]byte, linkMTU)
	for {
		size, err := devices[from].Read(buffer)
		if err != nil {
			return
		}
		to := netip.AddrFrom4([4]byte(buffer[16:]))
		queued := max(time.Until(busyUntil[to]), 0)
		congested := queued > 2*routerBuffer || queued > routerBuffer && size > linkMTU/4
		if isIPv4 := buffer[0]>>4 == 4; !isIPv4 || congested || n.isCut(direction{from, to}) {
			continue
		}
		busyUntil[to] = time.Now().Add(queued + l.carry(int64(size)))
		select {
		case flying[to] <- packet{bytes.Clone(buffer[:size]), busyUntil[to].Add(l.roundTrip / 2)}:
		default:
		}
	}
}

func (n *network) isCut(d direction) bool {
	_, cut := n.blocked.Load(d)
	return cut
}
