package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// pluginCluster drives the example plugins. Package executor tests hostile and misconfigured ones.
type pluginCluster struct{ *cluster }

func TestStockPluginOnThreeNodes(t *testing.T) {
	t.Parallel()
	c := pluginCluster{newCluster(t, 3)}
	c.awaitHealthy(3, testenv.Timeout)
	c.command("deploy", "greeter", builtExample("grpc-plugin"))
	for _, n := range c.nodes {
		c.expect(n, "greeter", `{"name":"quail"}`, "Hello, quail!")
	}
	c.expect(c.nodes[1], "greeter", `{`, "function error: InvalidInput")
	c.awaitLog("greeter")
	c.checkPlatform()
	c.checkScaleOutAndCrash()
	c.checkTimeout()
}

// checkPlatform has a trigger call the plugin, which uses a table, a function, a bucket and a queue.
func (c pluginCluster) checkPlatform() {
	t, cl := c.t, c.client()
	c.command("deploy", "echo", builtExample("echo"))
	for _, source := range [][2]string{{"table", "names"}, {"bucket", "cards"}, {"queue", "visits"}, {"queue", "greetings"}} {
		c.command(source[0], "create", source[1])
	}
	c.expect(c.nodes[2], "greeter", `{"load":"table/names/last"}`, "function error: NotFound")
	c.expect(c.nodes[2], "greeter", `{"name":"wren","save":"table/names/last"}`, "Hello, wren!")
	if _, err := cl.PutTrigger(t.Context(), "default", "visits", wire.TriggerSpec{Function: "greeter", Queue: "visits"}, 0); err != nil {
		t.Fatal(err)
	}
	c.command("queue", "send", "visits", "-d", `{"load":"table/names/last","via":"echo","save":"bucket/cards/wren","send":"queue/greetings"}`)
	const want = "Hello, Hello, wren!!"
	testenv.Eventually(t, "the greeting reaches the bucket and the queue", func() error {
		var card bytes.Buffer
		if err := cl.GetObject(t.Context(), "default", "cards", "wren", &card); err != nil {
			return err
		}
		page, err := cl.Browse(t.Context(), "default", "queue", "greetings", client.BrowseQuery{})
		if err == nil && (card.String() != want || len(page.Items) == 0 || string(page.Items[0].Content()) != want) {
			err = fmt.Errorf("the card is %q and the queue holds %v", card.String(), page.Items)
		}
		return err
	})
}

const neverAnswer = `{"sleep_ms":3600000}`

// checkScaleOutAndCrash holds calls open until there are several instances, and kills them all.
func (c pluginCluster) checkScaleOutAndCrash() {
	mark, cl := c.deployMarked("busy", "--timeout", "10m", "--concurrency", "2"), c.once()
	ctx, cancel := context.WithCancel(c.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	c.expect(c.nodes[0], "busy", "{}", "Hello, world!")
	for range 6 {
		callers.Go(func() {
			for ctx.Err() == nil {
				_, _ = cl.Invoke(ctx, &client.Call{Function: "busy", Body: []byte(neverAnswer)})
			}
		})
	}
	testenv.Until(c.t, "the plugin scales out", func() bool { return len(processesWith(mark)) >= 3 })
	for _, pid := range processesWith(mark) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	cancel()
	c.expect(c.nodes[0], "busy", "{}", "Hello, world!")
}

func (c pluginCluster) checkTimeout() {
	mark := c.deployMarked("slow", "--timeout", "1s", "--max-instances", "1")
	c.expect(c.nodes[1], "slow", "{}", "Hello, world!")
	if len(processesWith(mark)) == 0 {
		c.t.Fatal("the plugin's process cannot be found")
	}
	// On a busy machine, a call may time out before it reaches the instance.
	testenv.Until(c.t, "the timeout leaves no process", func() bool {
		c.expect(c.nodes[1], "slow", neverAnswer, string(wire.CodeTimeout))
		return len(processesWith(mark)) == 0
	})
}

func TestStockPluginRunsLocally(t *testing.T) {
	t.Parallel()
	args := []string{"run", builtExample("grpc-plugin"), "--once", "-d", `{"name":"quail"}`}
	for _, flags := range [][]string{nil, {"--runtime", "plugin"}} {
		if out, err := covey(append(args, flags...)...); err != nil || !strings.Contains(out, "Hello, quail!") {
			t.Errorf("with flags %v: got %q, %v", flags, out, err)
		}
	}
	if _, err := covey(append(args, "--runtime", "plugin", "--command", "missing")...); !strings.Contains(fmt.Sprint(err), "NoProgram") {
		t.Errorf("with a wrong handler: got %v", err)
	}
}

func TestIntegrationPythonPlugin(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3", "-c", "import grpc, grpc_tools.protoc")
	// The build writes the stubs into the folder, so deploy a copy.
	dir := t.TempDir()
	for _, folder := range []string{"examples/grpc-plugin-python", "grpcplugin/functionpb"} {
		if err := os.CopyFS(filepath.Join(dir, folder), os.DirFS("../../plugins/"+folder)); err != nil {
			t.Fatal(err)
		}
	}
	c := pluginCluster{newCluster(t, 1)}
	c.command("table", "create", "cards")
	c.command("deploy", filepath.Join(dir, "examples/grpc-plugin-python"))
	c.expect(c.nodes[0], "python-greeter", `{"name":"quail","save":"table/cards/quail"}`, "Hello, quail!")
	if card, _, err := c.client().Item(t.Context(), "default", "cards", "quail"); string(card) != "Hello, quail!" {
		t.Errorf("the table holds %q, %v", card, err)
	}
	c.expect(c.nodes[0], "python-greeter", `{`, "function error: InvalidInput")
	c.awaitLog("python-greeter")
}

func builtExample(name string) string { return filepath.Join(filepath.Dir(coveyBin), name) }

// command runs the command line against the first node.
func (c pluginCluster) command(args ...string) string {
	c.t.Helper()
	return c.covey(append(args, "--data-dir", c.nodes[0].dir)...)
}

// deployMarked deploys the Go example and returns a text that only its processes have in their environment.
func (c pluginCluster) deployMarked(name string, flags ...string) string {
	mark := rand.Text()
	c.command(append([]string{"deploy", name, builtExample("grpc-plugin"), "--env", "MARK=" + mark, "--memory", "64MiB"}, flags...)...)
	return mark
}

// expect calls a function through a node until the answer or the error starts with want.
// The node may not have learned of the latest deploy yet.
func (c pluginCluster) expect(n *node, function, payload, want string) {
	c.t.Helper()
	cl := c.once(n)
	testenv.Eventually(c.t, function+" answers "+want, func() error {
		reply, err := cl.Invoke(c.t.Context(), &client.Call{Function: function, Body: []byte(payload)})
		got := fmt.Sprint(err)
		if err == nil {
			got = string(reply.Body)
		}
		if !strings.HasPrefix(got, want) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

func (c pluginCluster) awaitLog(function string) {
	c.t.Helper()
	testenv.Until(c.t, "the hclog line is in covey logs", func() bool {
		logs := c.command("logs", function)
		return strings.Contains(logs, "greeting a visitor") && !strings.Contains(logs, "@message")
	})
}
