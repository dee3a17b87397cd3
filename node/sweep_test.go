package node_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// logsOnDisk returns all that a node has stored of the logs of functions, and the names of the files.
func logsOnDisk(n *nodetest.Node) (all string) {
	_ = filepath.WalkDir(filepath.Join(n.Config.DataDir, "logs"), func(path string, _ fs.DirEntry, _ error) error {
		text, _ := os.ReadFile(path)
		all += strings.TrimPrefix(path, n.Config.DataDir) + "\n" + string(text)
		return nil
	})
	return all
}

func TestADeletedAppLeavesNoLogsOrSeries(t *testing.T) {
	t.Parallel()
	s, ctx := newTenant(t), t.Context()
	c, n := s.cluster, s.cluster.Nodes[0]
	s.must(s.PutLimits(ctx, "shop", wire.Limits{}, 0))
	call := func(text string) *client.Call {
		call := order("f", program.Input{Op: program.OpError, Type: "Failure", Data: text})
		call.App = "shop"
		return call
	}
	deployAndCall := func(text string) {
		deploy(t, c, "shop/f", "conformance", wire.FunctionSpec{MaxConcurrency: 5})
		testenv.Poll(t, func() error {
			if _, err := s.Invoke(ctx, call(text)); !errors.Is(err, client.ErrFunction) {
				return fmt.Errorf("the call gives %w", err)
			}
			return nil
		})
	}
	deployAndCall("the old function")
	_, err := s.Invoke(ctx, call("the old function"))
	s.fails(err, "the old function")
	before := t.TempDir()
	testenv.Until(t, "the line is stored", func() bool { return strings.Contains(logsOnDisk(n), "the old function") })
	s.must(os.CopyFS(before, os.DirFS(filepath.Join(n.Config.DataDir, "logs"))))

	// A new function with the same name starts with nothing.
	s.must(s.DeleteFunction(ctx, "shop", "f"))
	deployAndCall("the new function")
	var lines string
	for line, err := range s.Logs(ctx, wire.LogQuery{App: "shop", Function: "f"}) {
		s.must(err)
		lines += line.Text
	}
	if strings.Contains(lines, "old") || !strings.Contains(lines, "the new function") {
		t.Errorf("the log is %q", lines)
	}
	awaitText(t, c, "/metrics", `covey_invoke_ran_total{function="shop/f"} 1`, `covey_executor_calls_total{function="shop/f",outcome="function_error"} 1`)

	// A node that was down during the deletion still has the old files when it starts.
	n.Stop()
	stale, _ := filepath.Glob(before + "/*/*")
	old := filepath.Join(n.Config.DataDir, "logs", strings.TrimPrefix(stale[0], before))
	s.must(errors.Join(os.RemoveAll(old), os.Rename(stale[0], old)))
	n.Start()
	testenv.Until(t, "the old log is gone", func() bool { return !strings.Contains(logsOnDisk(n), "the old function") })
	if !strings.Contains(logsOnDisk(n), "the new function") {
		t.Error("the restart has deleted the log of a function that exists")
	}

	deployAndCall("again")
	_, err = s.PutTrigger(ctx, "shop", "t", wire.TriggerSpec{Function: "f", Queue: "data"}, 0)
	s.must(err)
	echo := order("f", program.Input{Op: program.OpEcho})
	echo.App = "shop"
	testenv.Poll(t, func() error { _, err := s.InvokeAsync(ctx, echo, client.AsyncOptions{}); return err })
	_, err = s.Publish(ctx, "shop", "queue", "data", wire.Publication{Event: wire.Event{Text: "{}"}})
	s.must(err)
	s.must(s.PutLimits(ctx, "shop", wire.Limits{MaxStorageBytes: 1 << 20}, 0))
	s.fails(s.PutObject(ctx, "shop", "data", "big", "", zeros(2<<20), 2<<20), "quota")
	awaitText(t, c, "/metrics", `covey_http_invocation_seconds_count{function_name="shop/f"}`, `covey_quota_refused_total{app="shop"}`, `covey_executor_concurrency_share{function="shop/f"}`,
		`covey_dispatch_settled_total{queue="async/shop/f"`, `covey_events_deliveries_total{queue="queue/shop/data"}`)
	awaitGone := func(pattern string) {
		testenv.Poll(t, func() error {
			metrics, err := readPage(c, n, "/metrics")
			if left := regexp.MustCompile(pattern).FindAllString(metrics+logsOnDisk(n), 10); len(left) > 0 {
				return fmt.Errorf("these remain: %s", strings.Join(left, "\n"))
			}
			return err
		})
	}
	s.must(s.DeleteFunctionWithTriggers(ctx, "shop", "f"))
	awaitGone(`.*(shop/_?f|f\.shop).*`)
	s.must(s.DeleteApp(ctx, "shop"))
	awaitGone(".*shop.*")
}
