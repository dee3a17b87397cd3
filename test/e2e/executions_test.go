package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

// executionLog collects executions from two sources. Instance ledgers are opened soon
// after they are created and kept open, so they stay readable after the instance and
// its node are gone. Function logs cover instances that started and exited between two
// scans.
type executionLog struct {
	t    testing.TB
	stop context.CancelFunc
	done sync.WaitGroup

	mu         sync.Mutex
	ledgers    map[inode]*os.File      // guarded by mu
	executions map[string]*observation // guarded by mu; by name
}

// observation is an execution and the sources that reported it.
type observation struct {
	ledger.Execution
	inLedger, inLog bool
}

// inode identifies a file regardless of its path. It is not reused while the file is
// open.
type inode struct{ dev, number uint64 }

// scanInterval is how often to scan for new ledgers. It is shorter than any call in a
// load.
const scanInterval = 20 * time.Millisecond

// watchExecutions collects the nodes' executions until the test finishes.
func watchExecutions(t testing.TB, nodes ...*node) *executionLog {
	ctx, cancel := context.WithCancel(context.Background())
	b := &executionLog{t: t, stop: cancel, ledgers: map[inode]*os.File{}, executions: map[string]*observation{}}
	for _, n := range nodes {
		b.done.Go(func() {
			tick := time.NewTicker(scanInterval)
			defer tick.Stop()
			for ctx.Err() == nil {
				b.look(n)
				select {
				case <-tick.C:
				case <-ctx.Done():
				}
			}
		})
	}
	t.Cleanup(b.close)
	return b
}

func (b *executionLog) close() {
	b.stop()
	b.done.Wait()
	for _, f := range b.ledgers {
		_ = f.Close() // only read
	}
}

// instanceDirs returns the private directories of instances with a ledger, for a
// running or killed daemon. Instances that are starting or stopping have none.
func (n *node) instanceDirs() []string {
	text, err := integrity.ReadFile(filepath.Join(n.dir, "sandbox.state"))
	if err != nil {
		return nil
	}
	var left struct {
		RunDir string `json:"run_dir"`
	}
	if err := json.Unmarshal(text, &left); err != nil || left.RunDir == "" {
		n.t.Errorf("find the instances of %s in %q: %v", n.name, text, err)
		return nil
	}
	files, err := filepath.Glob(filepath.Join(left.RunDir, "*", ledger.File))
	if err != nil {
		n.t.Error(err)
	}
	dirs := make([]string, len(files))
	for i, f := range files {
		dirs[i] = filepath.Dir(f)
	}
	return dirs
}

// release unblocks all OpHold calls on a node.
func (n *node) release() {
	n.t.Helper()
	for _, dir := range n.instanceDirs() {
		if err := os.WriteFile(filepath.Join(dir, ledger.ReleaseFile), nil, 0o644); err != nil {
			n.t.Error(err)
		}
	}
}

// look opens the ledgers of a node's instances that are not open yet.
func (b *executionLog) look(n *node) {
	for _, dir := range n.instanceDirs() {
		path := filepath.Join(dir, ledger.File)
		name, err := inodeOf(os.Stat(path))
		if err == nil && b.has(name) {
			continue
		}
		var f *os.File
		if err == nil {
			f, err = os.Open(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			continue // it just exited cleanly, so its log is complete
		}
		if err == nil {
			name, err = inodeOf(f.Stat()) // the slot may have been reused
		}
		if err != nil {
			b.t.Errorf("open ledger: %v", err)
			continue
		}
		b.mu.Lock()
		if _, open := b.ledgers[name]; open {
			_ = f.Close()
		} else {
			b.ledgers[name] = f
		}
		b.mu.Unlock()
	}
}

func (b *executionLog) has(name inode) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.ledgers[name]
	return ok
}

func inodeOf(info os.FileInfo, err error) (inode, error) {
	if err != nil {
		return inode{}, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return inode{}, errors.ErrUnsupported
	}
	return inode{uint64(st.Dev), st.Ino}, nil
}

// killKeeping suspends a daemon, opens its instances' ledgers and then kills it. The
// ledgers must be opened first, because other daemons on this machine clean up after a
// dead one.
func (b *executionLog) killKeeping(n *node) {
	b.t.Helper()
	n.pause()
	b.look(n)
	n.kill()
}

// read imports the ledgers of the given nodes and all ledgers opened earlier.
func (b *executionLog) read(nodes ...*node) {
	b.t.Helper()
	for _, n := range nodes {
		b.look(n)
	}
	b.mu.Lock()
	files := make([]*os.File, 0, len(b.ledgers))
	for _, f := range b.ledgers {
		files = append(files, f)
	}
	b.mu.Unlock()
	for _, f := range files {
		info, err := f.Stat()
		if err != nil {
			b.t.Errorf("read ledger: %v", err)
			continue
		}
		text := make([]byte, info.Size())
		if _, err := f.ReadAt(text, 0); err != nil && !errors.Is(err, io.EOF) {
			b.t.Errorf("read ledger: %v", err)
		}
		for line := range bytes.Lines(text) {
			// A partial line means that the instance died before doing any work.
			if bytes.HasSuffix(line, []byte("\n")) {
				b.book(line, func(k *observation) { k.inLedger = true })
			}
		}
	}
}

// readLogs imports the function logs. All nodes must be running.
func (b *executionLog) readLogs(cl *client.Client, functions ...string) {
	b.t.Helper()
	for _, f := range functions {
		await(b.t, time.Minute, "log of "+f+" is whole", func() error {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			for line, err := range cl.Logs(ctx, wire.LogQuery{App: "default", Function: f}) {
				if err != nil {
					return err
				}
				if line.Stream == "platform" && strings.Contains(line.Text, "may be missing") {
					return errors.New(line.Text)
				}
				if text, ok := strings.CutPrefix(line.Text, ledger.LinePrefix); ok {
					b.book([]byte(text), func(k *observation) { k.inLog = true })
				}
			}
			return ctx.Err()
		})
	}
}

// book records an execution, and saw marks its source.
func (b *executionLog) book(text []byte, saw func(*observation)) {
	b.t.Helper()
	k := &observation{}
	if err := json.Unmarshal(text, &k.Execution); err != nil {
		b.t.Errorf("ledger has %q: %v", text, err)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if known := b.executions[k.Name()]; known != nil {
		k = known
	}
	b.executions[k.Name()] = k
	saw(k)
}

// byRequest returns the executions of each request.
func (b *executionLog) byRequest() map[string][]ledger.Execution {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[string][]ledger.Execution{}
	for _, e := range b.executions {
		all[e.RequestID] = append(all[e.RequestID], e.Execution)
	}
	for _, list := range all {
		slices.SortFunc(list, func(a, b ledger.Execution) int { return a.Began.Compare(b.Began) })
	}
	return all
}

// about describes the records of an instance.
func (b *executionLog) about(instance string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var node string
	var inLedger, inLog int
	for _, k := range b.executions {
		if k.Instance != instance {
			continue
		}
		node = k.Node
		if k.inLedger {
			inLedger++
		}
		if k.inLog {
			inLog++
		}
	}
	return fmt.Sprintf("of %d ledgers, that of instance %q on node %q has %d executions, and the log has %d", len(b.ledgers), instance, node, inLedger, inLog)
}

// TestBooksOutliveTheirInstances removes ledgers and replaces one in its place.
func TestBooksOutliveTheirInstances(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	n := &node{t: t, name: "n", dir: filepath.Join(root, "data")}
	write := func(path, text string) {
		t.Helper()
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err == nil {
			err = os.WriteFile(path, []byte(text), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	runDir := filepath.Join(root, "run")
	write(filepath.Join(n.dir, "sandbox.state"), string(integrity.Seal(fmt.Appendf(nil, `{"run_dir":%q}`, runDir))))
	line := func(instance string) string {
		return fmt.Sprintf(`{"instance":%q,"number":1,"request_id":%q}`+"\n", instance, "id-"+instance)
	}
	b := watchExecutions(t)
	for _, instance := range []string{"first", "second", "third"} {
		slot := filepath.Join(runDir, "1")
		write(filepath.Join(slot, ledger.File), line(instance)+`{"half of a li`)
		b.look(n)
		b.look(n)
		if err := os.RemoveAll(slot); err != nil {
			t.Fatal(err)
		}
	}
	b.read(n)
	got := b.byRequest()
	if len(got) != 3 || len(got["id-second"]) != 1 || len(b.ledgers) != 3 {
		t.Errorf("%d ledgers have %+v", len(b.ledgers), got)
	}
	if about := b.about("second"); !strings.Contains(about, "has 1 executions, and the log has 0") {
		t.Error(about)
	}
}
