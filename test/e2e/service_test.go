package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

func settingsFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.yaml")
	check(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	return path
}

// startAsService starts the daemon as systemd does, and waits for its notification.
func (n *node) startAsService(settings string) {
	n.t.Helper()
	name := "@covey-test-" + rand.Text()
	socket, err := net.ListenPacket("unixgram", name)
	check(n.t, err)
	defer socket.Close()
	n.env = []string{"NOTIFY_SOCKET=" + name}
	n.launch("--config", settings)
	check(n.t, socket.SetDeadline(time.Now().Add(2*testenv.Timeout)))
	message := make([]byte, 256)
	size, _, err := socket.ReadFrom(message)
	if err != nil || string(message[:size]) != "READY=1" {
		n.t.Fatalf("%s sent %q, %v", n.name, message[:size], err)
	}
	if !strings.Contains(string(tail(n.log, 1<<20)), "reach it at "+n.peer) {
		n.t.Errorf("%s reported before it was ready, or did not print its address", n.name)
	}
}

func TestSameSettingsWorkAtEveryBoot(t *testing.T) {
	t.Parallel()
	testenv.Nodes(t, 2)
	a, b := newNode(t, "a"), newNode(t, "b")
	c := &cluster{t: t, nodes: []*node{a}}
	first := settingsFile(t, "init: true")
	a.startAsService(first)
	c.token = adminToken(t, a)
	c.deploy("noted", wire.FunctionSpec{})
	mustCall(t, c.client(a), "noted", ledger.Order{Op: ledger.OpNote}, nil)
	for _, pid := range processesWith(a.env[0]) {
		if program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); program != "" && filepath.Base(program) != filepath.Base(coveyBin) {
			t.Errorf("%s has inherited %s", program, a.env[0])
		}
	}
	token := settingsFile(t, c.joinToken())
	other := settingsFile(t, "join: '@"+token+"'")
	b.startAsService(other)
	c.nodes = append(c.nodes, b)
	c.awaitHealthy(1, formTime)

	a.kill()
	b.kill()
	check(t, os.Remove(token))
	b.startAsService(other) // without a quorum
	a.startAsService(first)
	c.awaitHealthy(1, formTime)
	for _, n := range c.nodes {
		if log := string(tail(n.log, 1<<20)); strings.Contains(log, "@"+a.peer) || strings.Contains(log, c.token) {
			t.Errorf("%s printed a token", n.name)
		}
	}
}

func TestExitCodeSaysWhetherARestartCanHelp(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]int{
		"": 78, "int: true": 78, "init: [": 78, "init: true\napi: nowhere": 78, "join: nonsense": 78, "join: '@/not/written/yet'": 1,
	} {
		dir := filepath.Join(t.TempDir(), "data")
		cmd := exec.CommandContext(t.Context(), coveyBin, "start", "--data-dir", dir, "--config", settingsFile(t, settings))
		cmd.Env = environment()
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
			t.Errorf("%q: %v, want code %d: %s", settings, err, want, out)
		}
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%q: the node began to set itself up: %v", settings, err)
		}
	}
}
