package chaos

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/netns"
)

// machine is one node: a network namespace, a small disk, and a daemon that is
// restarted when it exits, as under a service manager.
type machine struct {
	name     string
	addr     netip.Addr
	program  string
	runtimes string
	dir      string   // the data directory, on a disk of its own
	disk     int64    // its size
	clock    string   // the file with the clock offset
	log      string   // daemon output across all restarts
	journal  *journal // records unexpected exits

	ns   *os.File
	out  *os.File
	done sync.WaitGroup
	// damaged is set from the damage to a file until the repair.
	damaged atomic.Bool
	// deleted is set from the start of the node's deletion until its replacement.
	deleted atomic.Bool

	mu      sync.Mutex
	up      bool          // guarded by mu; the daemon should be running
	proc    *exec.Cmd     // guarded by mu; the latest process, which may have exited
	gone    chan struct{} // guarded by mu; closed when proc exits
	crashes []string      // guarded by mu
	// replacing is guarded by mu. While it is set, other faults neither start nor stop the daemon.
	replacing bool
}

const (
	// diskWatchdog is the exit code of a daemon that detected a hung or damaged disk.
	diskWatchdog = 70
	// exitDeleted is that of a deleted node, which the service manager does not restart.
	exitDeleted = 78
	// restartPause is the service manager's restart delay, as in
	// scripts/packaging/covey.service.
	restartPause = 2 * time.Second
	apiPort      = 7070
)

// errRuns means that the daemon is already running.
var errRuns = errors.New("it runs already")

// newMachine prepares a node without starting it.
func newMachine(c *cluster, number int) *machine {
	t, name := c.t, fmt.Sprintf("node-%d", number)
	t.Helper()
	m := &machine{
		name: name, addr: netip.AddrFrom4([4]byte{10, 99, 0, byte(10 + number)}), program: cmp.Or(c.earlierBuild, c.currentBuild()),
		dir: filepath.Join(t.TempDir(), "data"), log: filepath.Join(c.logs, name+".log"), journal: c.journal,
		clock: filepath.Join(c.bin, name+".clock"), disk: c.disk, runtimes: cmp.Or(c.runtimes, "go"),
	}
	err := errors.Join(os.Mkdir(m.dir, 0o700), m.setClock(0))
	if err == nil {
		err = m.mountDisk()
	}
	if err == nil {
		t.Cleanup(func() { _ = unix.Unmount(m.dir, unix.MNT_DETACH) }) // instances keep the mount briefly
		m.out, err = os.OpenFile(m.log, os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o600)
	}
	if err == nil {
		m.ns, err = c.net.join(name, m.addr)
	}
	if err != nil {
		t.Fatalf("prepare %s: %v", name, err)
	}
	t.Cleanup(func() {
		m.mu.Lock()
		m.replacing = false
		m.mu.Unlock()
		m.end(syscall.SIGKILL)
		m.done.Wait()
		c.net.leave(name)
		_, _ = m.ns.Close(), m.out.Close()
	})
	return m
}

func (m *machine) mountDisk() error {
	return unix.Mount("tmpfs", m.dir, "tmpfs", 0, fmt.Sprintf("mode=700,size=%d", m.disk))
}

// destroy kills the daemon and replaces its disk with an empty one. Only join starts it again.
func (m *machine) destroy() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.up, m.replacing = false, true
	_ = m.proc.Process.Kill() // it may have exited already
	<-m.gone
	return errors.Join(unix.Unmount(m.dir, unix.MNT_DETACH), m.mountDisk())
}

// join starts a destroyed machine as a new node. It is not restarted until joined is called.
func (m *machine) join(token string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.deleted.Store(false)
	return m.launchLocked("--join", token)
}

// exited reports whether the latest daemon has ended.
func (m *machine) exited() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.gone:
		return true
	default:
		return false
	}
}

// joined ends a replacement.
func (m *machine) joined() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.up, m.replacing = true, false
	select {
	case <-m.gone:
		return m.launchLocked()
	default:
		return nil
	}
}

func (m *machine) api() string { return fmt.Sprintf("%s:%d", m.addr, apiPort) }

// start starts the daemon with flags that bootstrap or join a cluster.
func (m *machine) start(flags ...string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.up || m.replacing {
		return fmt.Errorf("start %s: %w", m.name, errRuns)
	}
	m.up = true
	return m.launchLocked(flags...)
}

func (m *machine) launchLocked(flags ...string) error {
	host := m.addr.String()
	cmd := exec.Command(m.program, append([]string{
		"start", "--unrestricted-network", "--name", m.name, "--data-dir", m.dir, "--advertise", host, "--api", m.api(), "--runtimes", m.runtimes,
		"--shutdown-delay", "0", "--allow-plain-http", "10.99.0.1", // for the test's own requests; node/client uses TLS
		"--peer", host + ":7071", "--gossip", host + ":7072", "--node-memory", "2GiB", "--log-format", "json",
	}, flags...)...)
	for _, pair := range os.Environ() {
		if !strings.HasPrefix(pair, "COVEY_") { // these could select another cluster
			cmd.Env = append(cmd.Env, pair)
		}
	}
	cmd.Env = append(cmd.Env, clockVariable+"="+m.clock)
	cmd.Stdout, cmd.Stderr = m.out, m.out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	from, _ := m.out.Seek(0, io.SeekEnd)
	if err := netns.Start(m.ns, cmd); err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	gone := make(chan struct{})
	m.proc, m.gone = cmd, gone
	m.done.Go(func() {
		err := cmd.Wait()
		close(gone)
		if m.crashed(cmd, err, from) {
			time.Sleep(restartPause) // sleeps as a supervisor does
			m.restart(cmd)
		}
	})
	return nil
}

// crashed reports whether the daemon exited unexpectedly, and records why. Its
// output starts at offset from.
func (m *machine) crashed(cmd *exec.Cmd, err error, from int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.up || m.proc != cmd {
		return false
	}
	m.journal.note("%s ended by itself: %v", m.name, err)
	if cmd.ProcessState.ExitCode() == exitDeleted && m.deleted.Load() {
		m.up = false
		return false
	}
	if !m.excused(cmd.ProcessState.ExitCode(), from) {
		m.crashes = append(m.crashes, fmt.Sprintf("%s %s ended by itself: %v", time.Now().Format(clock), m.name, err))
	}
	return true
}

// excused reports whether a fault explains an exit. A full disk may prevent a start, but a
// running daemon must survive it. No fault excuses a panic.
func (m *machine) excused(code int, from int64) bool {
	log, _ := io.ReadAll(io.NewSectionReader(m.out, from, math.MaxInt64-from))
	_, reason, _ := bytes.Cut(log, []byte("covey: start node: "))
	if code == diskWatchdog {
		last := log[max(bytes.LastIndex(log, []byte(`{"level":"error"`)), 0):]
		return m.damaged.Load() || !bytes.Contains(last, []byte("is damaged"))
	}
	return code == 1 && (bytes.Contains(reason, []byte(syscall.ENOSPC.Error())) || m.damaged.Load() && bytes.Contains(reason, []byte(m.dir)))
}

// restart replaces a crashed daemon, unless it was already restarted.
func (m *machine) restart(crashed *exec.Cmd) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.up && m.proc == crashed {
		if err := m.launchLocked(); err != nil {
			m.crashes = append(m.crashes, err.Error())
		}
	}
}

// end signals the daemon and waits for it to exit. SIGTERM stops it gracefully.
func (m *machine) end(signal syscall.Signal) {
	m.mu.Lock()
	m.up = false
	cmd, gone, replacing := m.proc, m.gone, m.replacing
	m.mu.Unlock()
	if cmd == nil || replacing {
		return
	}
	_ = cmd.Process.Signal(signal) // it may have exited already
	select {
	case <-gone:
	case <-time.After(time.Minute):
		m.journal.note("%s does not end within a minute of %s", m.name, signal)
		_ = cmd.Process.Kill()
		<-gone
	}
}

// signal sends a signal to the daemon if there is one.
func (m *machine) signal(s syscall.Signal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.up {
		_ = m.proc.Process.Signal(s) // it may have exited already
	}
}

// fillDisk removes the disk's free space without changing its contents.
func (m *machine) fillDisk() error {
	var err error
	for try := range int64(20) { // the daemon may write between the two calls, so later tries leave it a little room
		var st unix.Statfs_t
		if err = unix.Statfs(m.dir, &st); err != nil {
			return fmt.Errorf("fill the disk of %s: %w", m.name, err)
		}
		// A size of 0, for a disk that was just replaced, would lift the limit for good.
		if err = m.resizeDisk(int64(max(st.Blocks-st.Bfree, 1))*st.Bsize + try*try<<16); err == nil {
			return nil
		}
	}
	return err
}

func (m *machine) resizeDisk(size int64) error {
	m.mu.Lock() // against destroy
	defer m.mu.Unlock()
	if err := unix.Mount("", m.dir, "", unix.MS_REMOUNT, fmt.Sprintf("size=%d", size)); err != nil {
		return fmt.Errorf("resize the disk of %s: %w", m.name, err)
	}
	return nil
}
