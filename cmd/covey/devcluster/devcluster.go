// Package devcluster runs the nodes of `covey dev --nodes`. Each is an ordinary `covey start` in a process
// of its own, with the usual timeouts, so killing one shows what the loss of a machine would do.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/freeport"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// portStep separates the nodes' API ports. The first node's console takes the default port, three above its API.
	portStep = 10
	// formTimeout is how long the cluster may take to form.
	formTimeout = 2 * time.Minute
	// restartAfter leaves time to look at the cluster without a node that has ended.
	restartAfter = 30 * time.Second
	// stopTimeout is how long a node may take to stop before it is killed.
	stopTimeout = 15 * time.Second
	pollEvery   = 100 * time.Millisecond
)

// Config describes the cluster. All fields but Flags are required.
type Config struct {
	// Program is the covey binary, and Flags are added to each `covey start`.
	Program string
	Flags   []string
	// Dir gets a data directory for each node, and its NAME.log and NAME.pid.
	Dir   string
	Nodes int
	// API is the first node's HOST:PORT. With port 0, each node takes a free one.
	API string
	// Ready is called once, when the cluster can lose a node. Say reports later events.
	Ready func(addresses []string, adminToken string)
	Say   func(format string, args ...any)
}

// member is one node.
type member struct {
	name, api, peer, gossip string
}

type cluster struct {
	Config
	members []member
	running sync.WaitGroup // its goroutines end with Run's context
	formed  chan struct{}
	fail    context.CancelCauseFunc
}

// Run starts the nodes, and starts them again if they end. It blocks until ctx is done and they have stopped.
// It fails if a node ends before the cluster has formed.
func Run(ctx context.Context, cfg Config) error {
	c := &cluster{Config: cfg, formed: make(chan struct{})}
	release, err := c.choosePorts()
	defer release()
	if err != nil {
		return err
	}
	nodes, fail := context.WithCancelCause(ctx)
	c.fail = fail
	defer c.running.Wait()
	defer fail(nil)
	token, err := c.form(nodes)
	if ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	close(c.formed)
	var addresses []string
	for _, m := range c.members {
		addresses = append(addresses, m.api)
	}
	c.Ready(addresses, token)
	<-ctx.Done()
	return nil
}

// choosePorts gives each node ports that it keeps across restarts.
func (c *cluster) choosePorts() (release func(), _ error) {
	var releases []func()
	release = func() {
		for _, r := range releases {
			r()
		}
	}
	host, text, _ := net.SplitHostPort(c.API) // the node's configuration has checked it
	first, _ := strconv.Atoi(text)
	for i := range c.Nodes {
		var ports [3]string
		for k := range ports {
			port, free, err := freeport.Reserve()
			if err != nil {
				return release, err
			}
			releases = append(releases, free)
			ports[k] = strconv.Itoa(port)
		}
		if first != 0 {
			ports[0] = strconv.Itoa(first + i*portStep)
		}
		c.members = append(c.members, member{
			name: fmt.Sprint("node-", i+1), api: net.JoinHostPort(host, ports[0]), peer: "127.0.0.1:" + ports[1], gossip: "127.0.0.1:" + ports[2],
		})
	}
	return release, nil
}

// form starts all nodes, and returns the admin token once they are members.
func (c *cluster) form(nodes context.Context) (token string, _ error) {
	ctx, cancel := context.WithTimeoutCause(nodes, formTimeout, fmt.Errorf("the cluster did not form within %v", formTimeout))
	defer cancel()
	c.running.Go(func() { c.supervise(nodes, c.members[0], "COVEY_INIT=true") })
	err := await(ctx, func() (err error) {
		token, err = node.ReadAdminToken(filepath.Join(c.Dir, c.members[0].name))
		return err
	})
	if err != nil {
		return "", err
	}
	cfg := client.DefaultConfig()
	cfg.Addresses = []string{c.members[0].api}
	cfg.Token = token
	api, err := client.New(cfg)
	if err != nil {
		return "", err
	}
	defer api.Close()
	var join *wire.JoinToken
	err = await(ctx, func() (err error) {
		join, err = api.CreateJoinToken(ctx, wire.JoinTokenRequest{Uses: c.Nodes - 1})
		return err
	})
	if err != nil {
		return "", err
	}
	for _, m := range c.members[1:] {
		c.running.Go(func() { c.supervise(nodes, m, "COVEY_JOIN="+join.Token) }) // other users could read a flag
	}
	return token, await(ctx, func() error { return c.checkFormed(ctx, api) })
}

func (c *cluster) checkFormed(ctx context.Context, api *client.Client) error {
	s, err := api.Status(ctx)
	if err != nil {
		return err
	}
	voters := 1
	if c.Nodes >= 3 {
		voters = 3
	}
	behind := slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Leader == "" || g.Voters < voters })
	if s.Alive < c.Nodes || behind {
		return fmt.Errorf("%d of %d nodes are up, and %d vote", s.Alive, c.Nodes, s.Voters)
	}
	return nil
}

// await repeats check until it succeeds or ctx is done.
func await(ctx context.Context, check func() error) error {
	for check() != nil {
		if !backoff.Sleep(ctx, pollEvery) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// supervise keeps a node running until ctx is done. role is the variable that makes it create or join the cluster.
func (c *cluster) supervise(ctx context.Context, m member, role string) {
	for {
		err := c.runOnce(ctx, m, role)
		if ctx.Err() != nil {
			return
		}
		select {
		case <-c.formed:
		default:
			log, _ := os.ReadFile(c.file(m, ".log")) // it may not have started at all
			c.fail(fmt.Errorf("%s ended as it started: %w\n%s", m.name, err, strings.TrimSpace(string(log[max(len(log)-2000, 0):]))))
			return
		}
		c.Say("%s has ended (%v), and starts again in %v", m.name, err, restartAfter)
		if !backoff.Sleep(ctx, restartAfter) {
			return
		}
		c.Say("starting %s again", m.name)
	}
}

func (c *cluster) file(m member, extension string) string {
	return filepath.Join(c.Dir, m.name+extension)
}

// runOnce runs a node, and returns why it has ended.
func (c *cluster) runOnce(ctx context.Context, m member, role string) error {
	log, err := os.OpenFile(c.file(m, ".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, c.Program, append([]string{
		"start", "--dev", "--name", m.name, "--data-dir", c.file(m, ""), "--advertise", "127.0.0.1", "--api", m.api, "--peer", m.peer, "--gossip", m.gossip,
		"--unrestricted-network", "--shutdown-delay", "0s", "--drain-timeout", "2s",
	}, c.Flags...)...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "COVEY_") }), role)
	cmd.Stderr = log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	defer tieToParent(cmd)()
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := os.WriteFile(c.file(m, ".pid"), fmt.Appendln(nil, cmd.Process.Pid), 0o600); err != nil {
		c.Say("%v", err)
	}
	defer os.Remove(c.file(m, ".pid")) // another process may get that ID
	if err := cmd.Wait(); err != nil {
		return err
	}
	return errors.New("it was asked to stop")
}
