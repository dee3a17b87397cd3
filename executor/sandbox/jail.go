//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/wake"
)

// jail holds an instance's resources: a slot, a private directory, a cgroup and a
// network namespace. The directory and cgroup are never reused. See freshNet for the
// namespace.
type jail struct {
	slot   uint32
	dir    string
	inputs string   // see input.go; "" if unavailable
	cgroup *cgroup  // nil if unavailable
	net    *os.File // nil if unavailable
	parked *Process // if not nil, it owns the jail

	owners atomic.Pointer[os.File] // see PrepareWritable; nil once a mount has used it
}

// jailPool creates jails in advance, because creating one takes longer than the rest of
// a start.
type jailPool struct {
	sandbox *Sandbox
	network bool

	ready  chan *jail
	latest atomic.Int64  // time of the last take, in Unix nanoseconds
	low    chan struct{} // wakes fill when the pool runs low
	failed chan error    // delivers creation errors to take
	used   chan *os.File // network namespaces available for reuse
	stop   chan struct{}
	done   sync.WaitGroup
}

// jailsReady covers a burst of starts. An idle jail costs the kernel about
// 100 KB, most of it for the network namespace.
const jailsReady = 8

// refillAfter delays the refill after a start. Creating a jail competes with the start
// for CPU and for the kernel's cgroup and network namespace locks. The delay is skipped
// during a burst, when half the jails are gone.
const refillAfter = 25 * time.Millisecond

// startJailPool starts the pool and checks that it can create a jail. If network is
// set, jails get a network namespace.
func (s *Sandbox) startJailPool(network bool) error {
	b := &jailPool{
		sandbox: s, network: network, ready: make(chan *jail, jailsReady), low: make(chan struct{}, 1),
		failed: make(chan error), stop: make(chan struct{}), used: make(chan *os.File, jailsReady),
	}
	s.jailPool = b
	first := make(chan error, 1)
	ownThread(&b.done, func() { b.fill(first) })
	err := <-first
	if err != nil {
		b.close()
		s.jailPool = nil
	}
	return err
}

// fill creates jails until close. It needs a dedicated thread because it enters each
// new network namespace.
func (p *jailPool) fill(first chan<- error) {
	next, err := p.makeParked()
	first <- err
	if err != nil {
		return
	}
	for {
		if err != nil {
			// Retry only when a start receives the error. See take.
			select {
			case p.failed <- err:
			case <-p.stop:
				return
			}
		} else {
			select {
			case p.ready <- next:
			case <-p.stop:
				p.drop(next)
				return
			}
		}
		if !p.awaitRefill() {
			return
		}
		next, err = p.makeParked()
	}
}

// makeParked creates a jail with a parked shim, if the mode supports parking.
func (p *jailPool) makeParked() (*jail, error) {
	next, err := p.create()
	if err != nil || !p.sandbox.mode.template {
		return next, err
	}
	if err := p.sandbox.park(next); err != nil {
		return nil, fmt.Errorf("park shim: %w", err)
	}
	return next, nil
}

// newJail creates a jail without a shim, for an instance that cannot use a parked one.
func (p *jailPool) newJail() (next *jail, err error) {
	var done sync.WaitGroup
	ownThread(&done, func() { next, err = p.create() })
	done.Wait()
	return next, err
}

// drop releases an unused jail.
func (p *jailPool) drop(old *jail) {
	if old.parked != nil {
		old.parked.Kill()
		return
	}
	p.discard(old)
}

// awaitRefill waits until the next jail is due. It returns false if the pool is
// closing.
func (p *jailPool) awaitRefill() bool {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wait := refillAfter - time.Since(time.Unix(0, p.latest.Load()))
		if len(p.ready) < jailsReady/2 || wait <= 0 || wait > refillAfter { // the clock was set back
			return true
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-p.low:
		case <-p.stop:
			return false
		}
	}
}

// take returns a jail, waiting if none is ready. It ignores the first error, which may
// be stale.
func (p *jailPool) take() (next *jail, err error) {
	p.latest.Store(time.Now().UnixNano())
	if len(p.ready) <= jailsReady/2 {
		wake.Up(p.low)
	}
	select {
	case next = <-p.ready:
		return next, nil
	default:
	}
	for range 2 {
		select {
		case next = <-p.ready:
			return next, nil
		case err = <-p.failed:
		}
	}
	return nil, err
}

// close stops the pool and discards the unused jails.
func (p *jailPool) close() {
	close(p.stop)
	p.done.Wait()
	for {
		select {
		case left := <-p.ready:
			p.drop(left)
		case ns := <-p.used:
			_ = ns.Close()
		default:
			return
		}
	}
}

// create creates a jail. It must run on a dedicated thread; see freshNet.
func (p *jailPool) create() (*jail, error) {
	s := p.sandbox
	slot, err := s.slots.take()
	if err != nil {
		return nil, err
	}
	next := &jail{slot: slot}
	if err := s.makeDir(next); err != nil {
		p.discard(next)
		return nil, err
	}
	next.inputs = s.makeInputDir(slot)
	if next.cgroup, err = s.tree.create(filepath.Base(next.dir)); err != nil {
		p.discard(next)
		return nil, err
	}
	if p.network {
		if next.net, err = p.freshNet(); err != nil {
			p.discard(next)
			return nil, err
		}
	}
	return next, nil
}

// makeDir creates the private directory.
func (s *Sandbox) makeDir(b *jail) error {
	dir := filepath.Join(s.runDir, strconv.FormatUint(uint64(b.slot), 36))
	dirs := []string{dir}
	if !s.mode.namespaces {
		dirs = append(dirs, filepath.Join(dir, "tmp"))
	}
	for _, dir := range dirs {
		if err := unix.Mkdir(dir, 0o700); err != nil {
			return &os.PathError{Op: "mkdir", Path: dir, Err: err}
		}
		if s.mode.uids {
			uid := int(s.slots.uid(b.slot))
			if err := unix.Lchown(dir, uid, uid); err != nil {
				return &os.PathError{Op: "chown", Path: dir, Err: err}
			}
		}
	}
	b.dir = dir
	return nil
}

// discard releases a jail's resources. old may be nil.
func (p *jailPool) discard(old *jail) {
	if old == nil {
		return
	}
	if old.net != nil {
		select {
		case p.used <- old.net:
		default: // enough are already kept for reuse
			_ = old.net.Close()
		}
	}
	_ = old.owners.Swap(nil).Close() // it may be nil
	old.cgroup.remove()
	if old.inputs != "" {
		_ = filetree.Remove(old.inputs) // otherwise the next daemon does
	}
	if old.dir != "" {
		if err := filetree.Remove(old.dir); err != nil {
			// Leak the slot rather than expose its files to the next instance.
			p.sandbox.log.Warn().Err(err).Msg("cannot remove private directory")
			return
		}
	}
	p.sandbox.slots.release(old.slot)
}

// slots allocates small numbers to instances. A number determines the private directory
// and, if the daemon is root, the uid. It is reused only after its previous owner is
// fully cleaned up.
type slots struct {
	base, count, offset uint32

	mu   sync.Mutex
	free []uint32 // released slots
	next uint32   // lowest slot never used
}

// newSlots offsets the uids by a hash of the data directory, so that daemons on the
// same machine rarely collide.
func newSlots(cfg Config) *slots {
	h := fnv.New32a()
	_, _ = h.Write([]byte(cfg.DataDir))
	return &slots{base: cfg.UIDBase, count: cfg.UIDCount, offset: h.Sum32() % cfg.UIDCount}
}

func (s *slots) take() (uint32, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.free) > 0 {
		slot := s.free[0] // least recently released
		s.free = s.free[1:]
		return slot, nil
	}
	if s.next == s.count {
		return 0, ErrNoUID
	}
	s.next++
	return s.next - 1, nil
}

func (s *slots) release(slot uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, slot)
}

// uid returns the uid for a slot.
func (s *slots) uid(slot uint32) uint32 { return s.base + (s.offset+slot)%s.count }

// Network namespaces are expensive: creating one takes longer than the rest of a start,
// and destroying one takes longer still. A namespace is therefore reused if it has no
// sockets, whether open, in TIME_WAIT or passed to another process. An instance can
// leave no other state, because it lacks the capabilities to change interfaces, routes
// or settings.

// freshNet moves the calling thread into an empty network namespace, reusing one if
// possible, and returns its descriptor.
func (p *jailPool) freshNet() (*os.File, error) {
	for {
		select {
		case ns := <-p.used:
			if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil && netnsIsEmpty() {
				return ns, nil
			}
			_ = ns.Close()
		default:
			return newNetNamespace()
		}
	}
}

// netnsIsEmpty reports whether the calling thread's network namespace has no sockets.
func netnsIsEmpty() bool {
	text, err := os.ReadFile("/proc/thread-self/net/sockstat")
	return err == nil && noSockets(string(text))
}

// noSockets reports whether sockstat shows no sockets in use and none in TIME_WAIT.
func noSockets(sockstat string) bool {
	used := false
	waiting := false
	for line := range strings.Lines(sockstat) {
		fields := strings.Fields(line)
		for i := 1; i+1 < len(fields); i += 2 {
			switch fields[0] + fields[i] {
			case "sockets:used":
				used = fields[i+1] == "0"
			case "TCP:tw":
				waiting = fields[i+1] == "0"
			}
		}
	}
	return used && waiting
}

// In its own network namespace, a server may listen on port 80, as it can in a container.
const lowestPortFile, lowestPort = "/proc/sys/net/ipv4/ip_unprivileged_port_start", "80"

// newNetNamespace moves the calling thread into a new network namespace, brings up
// loopback and returns the namespace's descriptor.
func newNetNamespace() (*os.File, error) {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return nil, os.NewSyscallError("unshare", err)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request); err != nil {
		return nil, os.NewSyscallError("set loopback up", err)
	}
	_ = os.WriteFile(lowestPortFile, []byte(lowestPort), 0) // a container may mount it read-only
	return os.Open("/proc/thread-self/ns/net")
}
