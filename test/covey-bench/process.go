package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// proc is a child process.
type proc struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has exited
}

func start(cmd *exec.Cmd) (*proc, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &proc{cmd: cmd, done: make(chan struct{})}
	go func() { _ = cmd.Wait(); close(p.done) }() // exits with the process; terminate and kill wait for it
	return p, nil
}

// pinned returns a command that runs only on the given CPUs, such as "0,1".
func pinned(cpus string, command ...string) *exec.Cmd {
	return exec.Command("taskset", append([]string{"-c", cpus}, command...)...)
}

// terminate sends SIGTERM, and kills the process if it does not exit in time.
func (p *proc) terminate() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
	case <-time.After(15 * time.Second):
		p.kill()
	}
}

func (p *proc) kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

func (p *proc) pid() int { return p.cmd.Process.Pid }

func (p *proc) alive() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// member is one node of the measured cluster.
type member struct {
	*proc
	name, dir         string
	api, peer, gossip string
}

// nodes is the measured cluster.
type nodes struct {
	covey, dir string
	// cpus holds the CPUs of each member, as taskset takes them. If it is nil, the members share all.
	cpus    []string
	members []*member
	ports   []int
	token   string
	client  *client.Client
}

// startCluster starts n nodes in a new directory under parent. The first gets the flags.
func startCluster(ctx context.Context, covey, parent string, n int, flags ...string) (*nodes, error) {
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return nil, err
	}
	c := &nodes{covey: covey, dir: dir}
	err = c.grow(ctx, n, flags...)
	if err == nil {
		err = c.settled(ctx)
	}
	if err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

// grow adds nodes until there are n.
func (c *nodes) grow(ctx context.Context, n int, flags ...string) error {
	for i := len(c.members); i < n; i++ {
		m, err := c.add()
		if err != nil {
			return err
		}
		args := append([]string{"--init"}, flags...)
		if i > 0 {
			token, err := c.client.CreateJoinToken(ctx, wire.JoinTokenRequest{})
			if err != nil {
				return err
			}
			args = []string{"--join", token.Token}
		}
		if err := c.start(ctx, m, args...); err != nil {
			return err
		}
		if i == 0 {
			// The port opens before the cluster has bootstrapped.
			if err := await(ctx, 20*time.Second, func() error {
				raw, err := os.ReadFile(filepath.Join(m.dir, "admin.token"))
				if c.token = strings.TrimSpace(string(raw)); err == nil && c.token == "" {
					err = errors.New("the admin token is not written yet")
				}
				return err
			}); err != nil {
				return err
			}
		}
		if err := c.connect(); err != nil {
			return err
		}
		if err := await(ctx, 20*time.Second, func() error { _, err := c.client.Status(ctx); return err }); err != nil {
			return err
		}
	}
	return nil
}

// add appends a member that has not started yet.
func (c *nodes) add() (*member, error) {
	name := fmt.Sprintf("node-%d", len(c.members)+1)
	m := &member{name: name, dir: filepath.Join(c.dir, name)}
	for _, addr := range []*string{&m.api, &m.peer, &m.gossip} {
		for *addr == "" {
			port, err := freePort()
			if err != nil {
				return nil, err
			}
			if !slices.Contains(c.ports, port) { // a member that has not started has not bound its ports
				c.ports = append(c.ports, port)
				*addr = fmt.Sprintf("127.0.0.1:%d", port)
			}
		}
	}
	c.members = append(c.members, m)
	return m, nil
}

// start starts or restarts a node and waits until its API accepts connections.
func (c *nodes) start(ctx context.Context, m *member, args ...string) error {
	log, err := os.OpenFile(m.dir+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(c.covey, append([]string{
		"start", "--unrestricted-network", "--name", m.name, "--data-dir", m.dir, "--advertise", "127.0.0.1", "--log-level", "warn",
		"--shutdown-delay", "0",
		"--api", m.api, "--peer", m.peer, "--gossip", m.gossip,
	}, args...)...)
	if c.cpus != nil {
		cmd = pinned(c.cpus[slices.Index(c.members, m)], cmd.Args...)
	}
	cmd.Stdout = log
	cmd.Stderr = log
	if m.proc, err = start(cmd); err != nil {
		return err
	}
	return awaitListener(ctx, m.api)
}

// connect creates a client for all members.
func (c *nodes) connect() error {
	if c.client != nil {
		c.client.Close()
	}
	var err error
	c.client, err = c.clientOf(c.members...)
	return err
}

// clientOf creates a client for only the given members.
func (c *nodes) clientOf(members ...*member) (*client.Client, error) {
	cfg := client.DefaultConfig()
	cfg.Token = c.token
	for _, m := range members {
		cfg.Addresses = append(cfg.Addresses, m.api)
	}
	return client.New(cfg)
}

// settled waits until all members are live voters.
func (c *nodes) settled(ctx context.Context) error {
	return await(ctx, 60*time.Second, func() error {
		list, err := c.client.Nodes(ctx)
		if err != nil {
			return err
		}
		good := 0
		for _, n := range list {
			if n.Alive && n.Role == "voter" && n.Error == "" {
				good++
			}
		}
		if good < len(c.members) {
			return fmt.Errorf("%d of %d nodes are live voters", good, len(c.members))
		}
		return nil
	})
}

// stop ends the nodes and deletes their data. It does nothing if c is nil or has stopped.
func (c *nodes) stop() {
	if c == nil {
		return
	}
	for _, m := range c.members {
		if m.proc != nil {
			m.terminate()
		}
	}
	if c.client != nil {
		c.client.Close()
	}
	c.members = nil
	c.client = nil
	_ = filetree.Remove(c.dir) // the run reports what it cannot remove at its end
}

// deploy deploys a program as NAME or APP/NAME.
func (c *nodes) deploy(ctx context.Context, name, program string, spec wire.FunctionSpec) error {
	return c.deployAll(ctx, []string{name}, program, spec)
}

// deployAll deploys a program under each of the names.
func (c *nodes) deployAll(ctx context.Context, names []string, program string, spec wire.FunctionSpec) error {
	info, err := os.Stat(program)
	if err != nil {
		return fmt.Errorf("%w (make bench builds it)", err)
	}
	up, err := c.client.Upload(ctx, func() (io.ReadCloser, error) { return os.Open(program) }, info.Size())
	if err != nil {
		return err
	}
	spec.Artifacts = []wire.Artifact{{Digest: up.Digest, Size: uint64(up.Size)}}
	for _, name := range names {
		app, name := splitName(name)
		if _, err := c.client.Deploy(ctx, app, name, wire.DeployRequest{FunctionSpec: spec, NoCheck: true}); err != nil {
			return fmt.Errorf("deploy %s: %w", name, err)
		}
	}
	return nil
}

func splitName(qualified string) (app, name string) {
	if app, name, ok := strings.Cut(qualified, "/"); ok {
		return app, name
	}
	return "default", qualified
}

// freePort returns a port that is free for both TCP and UDP. It avoids the ephemeral
// range, where an outgoing connection could take the port before the node starts.
func freePort() (int, error) {
	for range 50 {
		port := 16_000 + rand.IntN(16_000)
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			continue
		}
		_ = l.Close()
		u, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			_ = u.Close()
			return port, nil
		}
	}
	return 0, errors.New("no free port found")
}

// await polls check until it succeeds. On timeout it returns the last error.
func await(ctx context.Context, timeout time.Duration, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("after %v: %w", timeout, err)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// pause sleeps for d, or until ctx is done.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// treeCPU returns the CPU time of a process and its running descendants.
func treeCPU(pid int) (sum time.Duration) {
	for _, p := range append(descendants(pid), pid) {
		sum += processCPU(p)
	}
	return sum
}

// processCPU returns the CPU time of a process, or 0 if it has ended. The ticks of /proc would be too
// coarse for an idle one. See clock_getcpuclockid(3).
func processCPU(pid int) time.Duration {
	const scheduled = 2
	var used unix.Timespec
	_ = unix.ClockGettime(^int32(pid)<<3|scheduled, &used)
	return time.Duration(used.Nano())
}

// parentOf returns a process's parent.
func parentOf(pid int) (parent int, ok bool) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, false
	}
	// The command name may contain spaces and parentheses, so count fields from its end.
	var state string
	_, err = fmt.Sscan(string(raw[bytes.LastIndexByte(raw, ')')+1:]), &state, &parent)
	return parent, err == nil
}

// family returns the running children of every process.
func family() map[int][]int {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc") // empty on other systems
	for _, e := range entries {
		if p, err := strconv.Atoi(e.Name()); err == nil {
			if parent, ok := parentOf(p); ok {
				children[parent] = append(children[parent], p)
			}
		}
	}
	return children
}

// descendants returns a process's running descendants.
func descendants(pid int) []int {
	children := family()
	found := children[pid]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found
}

// memory returns a process's PSS and RSS in KiB.
func memory(pid int) (pss, rss float64) {
	m := rollup(pid)
	return m["Pss:"], m["Rss:"]
}

// anonymous returns a process's anonymous memory in KiB. Unlike file-backed pages, the
// kernel cannot reclaim it.
func anonymous(pid int) float64 { return rollup(pid)["Anonymous:"] }

// rollup returns the values in a process's smaps_rollup, in KiB.
func rollup(pid int) map[string]float64 { return kibibytes(fmt.Sprintf("/proc/%d/smaps_rollup", pid)) }

// kibibytes reads a file of /proc that has a name and a size on each line.
func kibibytes(path string) map[string]float64 {
	values := map[string]float64{}
	raw, err := os.ReadFile(path)
	if err != nil {
		return values
	}
	for line := range strings.Lines(string(raw)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		values[fields[0]], _ = strconv.ParseFloat(fields[1], 64)
	}
	return values
}

// groups scrapes a gauge from a node and returns its value for each Raft group.
func (c *nodes) groups(ctx context.Context, m *member, gauge string) (map[string]float64, error) {
	return c.scrape(ctx, m, "covey_group_"+gauge+`{group="`)
}

// scrape returns a node's series that start with prefix, by the value of their last label. It
// sleeps first, because frequent scrapes would distort a running measurement.
func (c *nodes) scrape(ctx context.Context, m *member, prefix string) (map[string]float64, error) {
	time.Sleep(50 * time.Millisecond)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.api+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	values := map[string]float64{}
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		rest, ok := strings.CutPrefix(lines.Text(), prefix)
		if group, value, found := strings.Cut(rest, `"} `); ok && found {
			if values[group], err = strconv.ParseFloat(value, 64); err != nil {
				return nil, fmt.Errorf("read %s of %s: %w", prefix, m.name, err)
			}
		}
	}
	return values, lines.Err()
}

// groupLeader waits until all members are voters in a Raft group and returns its
// leader.
func (c *nodes) groupLeader(ctx context.Context, group string) (leader *member, err error) {
	return leader, await(ctx, 60*time.Second, func() error {
		leader = nil
		for _, m := range c.members {
			leads, err := c.groups(ctx, m, "leads")
			if err != nil {
				return err
			}
			if leads[group] == 1 {
				leader = m
			}
		}
		if leader == nil {
			return fmt.Errorf("group %s has no leader", group)
		}
		voters, err := c.groups(ctx, leader, "voters")
		if err == nil && int(voters[group]) != len(c.members) {
			err = fmt.Errorf("%v of %d nodes vote in %s", voters[group], len(c.members), group)
		}
		return err
	})
}
