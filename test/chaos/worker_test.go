package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/covey-bench/grown"
	"github.com/covey-dev/covey/test/testenv"
)

// worker is the Cloudflare Worker in testdata/worker, on a cluster of its own.
type worker struct {
	*cluster
	// tools has Wrangler, Node.js and the engine, and project is a copy of the Worker's folder.
	tools, project string
	version        int
	// patient outwaits the longest fault, so that a call ends as it would for a user.
	patient *http.Client
}

// newWorker starts a cluster and deploys the Worker, with more settings for its manifest.
func newWorker(t *testing.T, settings string) *worker {
	w := &worker{tools: testenv.Dependency(t, "wrangler"), project: t.TempDir()}
	given := smallCluster()
	given.data = grown.Data{Items: 100, Objects: 10, Messages: 10}
	given.writes = 1
	given.runtimes = "workerd," + state.ManagedRuntime
	w.cluster = newCluster(t, given)
	w.patient = &http.Client{Timeout: time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: maxWriters}}
	t.Cleanup(w.patient.CloseIdleConnections)
	w.check(errors.Join(
		os.CopyFS(w.project, os.DirFS("testdata/worker")),
		os.Symlink(filepath.Join(w.tools, "node_modules"), filepath.Join(w.project, "node_modules")),
		os.WriteFile(filepath.Join(w.project, "covey.yaml"), []byte("app: shop\n"+settings), 0o644),
	))
	w.check(w.cli("runtime", "install", "workerd1", "--from", filepath.Join(w.tools, "workerd.tgz")))
	w.check(w.cli("app", "limits", "shop", "--private-network", "10.99.0.1")) // the test's own address
	w.check(w.deployNext())
	return w
}

func (w *worker) cli(args ...string) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, w.currentBuild(), append(args, "--addr", w.nodes[0].api())...)
	cmd.Env = []string{"COVEY_TOKEN=" + w.token, "HOME=" + w.bin, "PATH=" + filepath.Join(w.tools, "bin") + ":" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("covey %s: %w: %s", args[0], err, out)
	}
	return nil
}

// deployNext deploys a new version.
func (w *worker) deployNext() error {
	w.version++
	if err := os.WriteFile(filepath.Join(w.project, "version.js"), fmt.Appendf(nil, "globalThis.version = %d;\n", w.version), 0o644); err != nil {
		return err
	}
	return w.cli("deploy", "--yes", "--allow-unauthenticated", w.project)
}

// call sends one request through a node, without any retry, and decodes the answer.
func (w *worker) call(ctx context.Context, m *machine, route, body string, answer any) error {
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://"+m.api()+"/app/shop"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := w.patient.Do(req)
	if err != nil {
		return fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		var problem struct{ Code string }
		_ = json.Unmarshal(text, &problem) // the Worker's own errors are plain text
		return errors.Join(fmt.Errorf("%d %s", resp.StatusCode, cmp.Or(problem.Code, string(text))), err)
	}
	return json.Unmarshal(text, answer)
}

// errNoAnswer means that the node that was called is down or frozen.
var errNoAnswer = errors.New("no answer")

// engine is a process of workerd.
type engine struct {
	procfs.Proc
	on *machine
}

// engines returns those that descend from the nodes' daemons.
func (w *worker) engines() (found []engine) {
	daemons := map[int]*machine{}
	for _, m := range w.nodes {
		m.mu.Lock()
		daemons[m.proc.Process.Pid] = m
		m.mu.Unlock()
	}
	all, _ := procfs.AllProcs() // the caller finds none then
	parents := map[int]int{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil {
			parents[p.PID] = stat.PPID
		}
	}
	for _, p := range all {
		if args, _ := p.CmdLine(); !slices.Contains(args, "--cluster-addr") {
			continue
		}
		for pid, depth := p.PID, 0; pid > 1 && depth < 10; pid, depth = parents[pid], depth+1 {
			if m := daemons[pid]; m != nil {
				found = append(found, engine{p, m})
			}
		}
	}
	return found
}

// database returns the engine's copy of the D1 database, or "" if it has none open.
func (e engine) database() string {
	open, _ := e.FileDescriptorTargets() // it may have exited
	for _, path := range open {
		if strings.Contains(path, "/covey.d1/") && strings.HasSuffix(path, ".sqlite") && !strings.HasSuffix(path, "metadata.sqlite") {
			return fmt.Sprintf("/proc/%d/root%s", e.PID, path)
		}
	}
	return ""
}

// signal reaches the engine, and never a later process with its pid.
func (e engine) signal(s syscall.Signal) (again func(syscall.Signal)) {
	p, _ := os.FindProcess(e.PID)                      // it never fails on Linux
	again = func(s syscall.Signal) { _ = p.Signal(s) } // it may have exited
	again(s)
	return again
}

// owner returns the engine that has the D1 database.
func (w *worker) owner() (engine, error) {
	all := w.engines()
	if i := slices.IndexFunc(all, func(e engine) bool { return e.database() != "" }); i >= 0 {
		return all[i], nil
	}
	return engine{}, fmt.Errorf("none of %d engines has the database open", len(all))
}

// checkIntegrity runs SQLite's own check, which D1 refuses, on a copy of the file. There must be no writes.
func (w *worker) checkIntegrity(m *machine) {
	file := filepath.Join(w.t.TempDir(), "copy.sqlite")
	var list []string
	testenv.Within(w.t, waitTimeout, "copy the database", func() error {
		if err := w.call(w.t.Context(), m, "GET /d1", "", &list); err != nil {
			return err
		}
		e, err := w.owner()
		if err != nil {
			return err
		}
		for _, suffix := range []string{"", "-wal"} {
			content, failed := os.ReadFile(e.database() + suffix)
			err = cmp.Or(err, failed, os.WriteFile(file+suffix, content, 0o600))
		}
		return err
	})
	const script = `const db = new (require('node:sqlite').DatabaseSync)(process.argv[1]);
		for (const sql of ['PRAGMA integrity_check', 'SELECT count(*) FROM entries']) console.log(...db.prepare(sql).all().flatMap(Object.values))`
	out, err := exec.CommandContext(w.t.Context(), filepath.Join(w.tools, "bin/node"), "--no-warnings", "-e", script, file).CombinedOutput()
	if want := fmt.Sprintf("ok\n%d\n", len(list)); err != nil || string(out) != want {
		w.t.Errorf("the integrity check and the count of rows are %q, want %q: %v", out, want, err)
	}
}
