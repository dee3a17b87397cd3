package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	corecluster "github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/grown"
	"github.com/covey-dev/covey/test/testenv"
)

// mapInputs is the size of each map that runs on the rented machines.
const mapInputs = 200

// rental is three servers and some rented machines, which alone run the function "task".
type rental struct {
	*cluster
	rented []*machine
	ticket string // their join token
}

func newRental(t *testing.T, machines int) *rental {
	given := smallCluster()
	given.data = grown.Data{Items: 100, Objects: 100, Messages: 10}
	given.runtimes = "exec"
	r := &rental{cluster: newCluster(t, given)}
	join, err := r.admin.CreateJoinToken(t.Context(), wire.JoinTokenRequest{Ephemeral: true})
	r.check(err)
	r.ticket = join.Token
	for i := range machines {
		r.rented = append(r.rented, newMachine(r.cluster, len(r.nodes)+i+1))
		r.boot(r.rented[i])
	}
	for _, m := range r.rented {
		testenv.Within(t, waitTimeout, m.name+" is ready", func() error { return r.ready(m) })
	}
	code := t.TempDir()
	settings := `{name: task, runtime: exec, command: sh task.sh, concurrency: 2, maxInstances: 24, nodeSelector: {pool: rented}}`
	r.check(os.WriteFile(filepath.Join(code, "covey.yaml"), []byte(settings), 0o644))
	r.check(os.WriteFile(filepath.Join(code, "task.sh"), []byte("sleep 0.5; cat\n"), 0o644))
	r.persist("deploy", func(context.Context) error { // so many starts on one machine can cause an election
		_, err := r.covey(nil, "deploy", code)
		return err
	})
	return r
}

// boot starts a rented machine with the same flags each time, unless it is running.
func (r *rental) boot(m *machine) {
	if err := m.start("--join", r.ticket, "--node-label", "pool=rented"); err != nil && !errors.Is(err, errRuns) {
		r.t.Error(err)
	}
}

// covey runs a command against the first server, and returns its output.
func (r *rental) covey(input io.Reader, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.currentBuild(), append(args, "--addr", r.nodes[0].api())...)
	cmd.Env = append(os.Environ(), "COVEY_TOKEN="+r.token)
	var said strings.Builder
	cmd.Stdin = input
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("covey %s: %w: %.2000s", args[0], err, &said)
	}
	return out, err
}

// runMaps runs one map after another until ctx is done, and checks that each input gets its own result, once.
func (r *rental) runMaps(ctx context.Context) {
	for ctx.Err() == nil {
		var inputs bytes.Buffer
		for i := range mapInputs {
			fmt.Fprintln(&inputs, i)
		}
		out, err := r.covey(&inputs, "map", "task", "-o", "json")
		results := 0
		for line := range bytes.Lines(out) {
			var row struct {
				Status string
				Result json.RawMessage
				Text   string
			}
			if json.Unmarshal(line, &row) != nil || row.Status != wire.InvocationSucceeded ||
				strings.TrimSpace(string(row.Result)+row.Text) != fmt.Sprint(results) {
				r.t.Errorf("input %d: %s", results, line)
			}
			results++
		}
		if err != nil || results != mapInputs {
			r.t.Errorf("%d results for %d inputs: %v", results, mapInputs, err)
			return
		}
		r.journal.count("map")
	}
}

// writeObjects writes through random rented machines until ctx is done, and returns the acknowledged numbers.
func (r *rental) writeObjects(ctx context.Context, random *rand.Rand) (acknowledged []int) {
	for n := 0; ctx.Err() == nil; n++ {
		through := r.client(r.rented[random.IntN(len(r.rented))])
		body := rentedObject(n)
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		write, cancel := context.WithTimeout(ctx, time.Second)
		if through.PutObject(write, grown.App, grown.Bucket, fmt.Sprint("rented-", n), "", open, int64(len(body))) == nil {
			acknowledged = append(acknowledged, n)
		}
		cancel()
		through.Close()
		wait(ctx, 100*time.Millisecond)
	}
	return acknowledged
}

func rentedObject(n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%09d ", n), 20_000) }

// disturb stops, kills or freezes a few machines or all at once, and brings them back, until ctx is done.
func (r *rental) disturb(ctx context.Context, random *rand.Rand, machines []*machine) {
	signals := []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGSTOP}
	for round := random.IntN(2 * len(signals)); ctx.Err() == nil; round++ {
		wait(ctx, time.Duration(4+random.IntN(6))*time.Second)
		signal := signals[round%len(signals)]
		victims := slices.Clone(machines)
		random.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
		if round%2 == 0 {
			victims = victims[:1+random.IntN(4)]
		}
		length := time.Duration(1+random.IntN(15)) * time.Second
		r.journal.fault(signal.String(), fmt.Sprint(len(victims), " machines"), length)
		var faults sync.WaitGroup
		for _, m := range victims {
			faults.Go(func() {
				if signal == syscall.SIGSTOP {
					m.signal(signal)
					defer m.signal(syscall.SIGCONT)
				} else {
					m.end(signal)
					defer r.boot(m)
				}
				wait(ctx, length)
			})
		}
		faults.Wait()
	}
}

// awaitStatus waits until the status has no critical problem, allows a restart, and counts at most so many ephemeral nodes.
func (r *rental) awaitStatus(ephemeral int) {
	r.t.Helper()
	testenv.Within(r.t, waitTimeout, "the status is healthy", func() error {
		s, err := r.admin.Status(r.t.Context())
		if err != nil {
			return err
		}
		faulty := func(p wire.Alert) bool { return p.Severity == wire.Critical || strings.Contains(p.Text, "blobs") }
		if slices.ContainsFunc(s.Problems, faulty) || !s.MayRestart || s.FaultTolerance != 1 || s.Ephemeral > ephemeral {
			return fmt.Errorf("%d ephemeral nodes, tolerance %d, %q, %v", s.Ephemeral, s.FaultTolerance, s.RestartBlocker, s.Warnings)
		}
		return nil
	})
}

func (r *rental) reportCrashes() {
	for _, m := range slices.Concat(r.nodes, r.rented) {
		m.mu.Lock()
		for _, crash := range m.crashes {
			r.t.Error(crash)
		}
		m.mu.Unlock()
	}
}

func TestIntegrationEphemeralNodesLoseNoEvent(t *testing.T) {
	testenv.Slow(t)
	seed, length := settings(t, time.Minute)
	r := newRental(t, 12)
	ctx, stop := context.WithTimeout(t.Context(), length)
	defer stop()
	sleeper := r.rented[0] // in a long run, it sleeps through its removal
	sleeper.signal(syscall.SIGSTOP)
	var acknowledged []int
	var workers sync.WaitGroup
	workers.Go(func() { r.runMaps(ctx) })
	workers.Go(func() { acknowledged = r.writeObjects(ctx, rand.New(rand.NewPCG(seed, 0))) })
	workers.Go(func() { r.disturb(ctx, rand.New(rand.NewPCG(seed, 1)), r.rented[1:]) })
	workers.Wait()
	sleeper.signal(syscall.SIGCONT)
	testenv.Within(t, waitTimeout, "every machine is back", func() error {
		nodes, err := r.admin.Nodes(t.Context())
		answer := slices.DeleteFunc(nodes, func(n wire.NodeStatus) bool { return !n.Alive || n.Error != "" })
		if err == nil && len(answer) != len(r.nodes)+len(r.rented) {
			err = fmt.Errorf("%d nodes answer", len(answer))
		}
		return err
	})
	r.reportCrashes()

	for _, m := range r.rented {
		r.check(m.destroy())
	}
	r.awaitStatus(2 * len(r.rented))
	if len(acknowledged) == 0 {
		t.Error("no write was acknowledged")
	}
	for _, n := range acknowledged {
		var got bytes.Buffer
		if err := r.admin.GetObject(t.Context(), grown.App, grown.Bucket, fmt.Sprint("rented-", n), &got); err != nil || !bytes.Equal(got.Bytes(), rentedObject(n)) {
			t.Errorf("object %d has %d bytes: %v", n, got.Len(), err)
		}
	}
	r.checkData(r.admin)
	r.checkGrownData(r.admin)
	if length > time.Minute { // this takes three minutes
		r.awaitStatus(0)
	}
	t.Logf("%v: %s; %d objects", length, r.journal.counts(), len(acknowledged))
}

// footprint is what a server keeps.
type footprint struct{ Series, Goroutines, HeapKiB, StateBytes int }

// footprint fails if the server names a departed node in its state or its metrics.
func (r *rental) footprint(m *machine) (f footprint, _ error) {
	text, err := r.ask(m, "/metrics")
	r.check(err)
	for line := range strings.Lines(text) {
		var name string
		var value float64
		if _, err := fmt.Sscan(line, &name, &value); err == nil && name == "go_goroutines" {
			f.Goroutines = int(value)
		} else if err == nil && name == "go_memstats_heap_alloc_bytes" {
			f.HeapKiB = int(value) >> 10
		}
		f.Series++
	}
	view, err := corecluster.PeekState(m.dir)
	r.check(err)
	var snapshot bytes.Buffer
	r.check(view.Snapshot(&snapshot))
	kept := slices.Collect(strings.Lines(text))
	for record := new(clusterpb.SnapshotRecord); protodelim.UnmarshalFrom(&snapshot, record) == nil; {
		if record.GetOutcome() == nil && record.GetAudit() == nil { // these expire, or have a bounded pool
			f.StateBytes += proto.Size(record)
			kept = append(kept, record.String())
		}
	}
	if f.StateBytes == 0 {
		return f, errors.New("the snapshot has no records")
	}
	nodeID := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}`)
	for _, line := range kept {
		if slices.ContainsFunc(nodeID.FindAllString(line, -1), func(id string) bool { return view.Member(state.NodeID(id)) == nil }) {
			return f, fmt.Errorf("%s names a departed node: %.500s", m.name, line)
		}
	}
	return f, nil
}

// With 500 nodes, in make soak, it takes ten minutes.
func TestIntegrationEphemeralNodesLeaveNothingBehind(t *testing.T) {
	testenv.Slow(t)
	r := newRental(t, 10)
	visit := func(times int) (servers []footprint) {
		var machines sync.WaitGroup
		for _, m := range r.rented {
			machines.Go(func() {
				own := r.client(m)
				for range times {
					r.boot(m)
					r.persist("call through "+m.name, func(ctx context.Context) error {
						for r.ready(m) != nil && ctx.Err() == nil {
							wait(ctx, 100*time.Millisecond)
						}
						_, err := own.InvokeAsync(ctx, &client.Call{Function: "task", Body: []byte("1")}, client.AsyncOptions{})
						return err
					})
					m.end(syscall.SIGTERM)
				}
			})
		}
		machines.Wait()
		r.awaitStatus(0)
		testenv.Within(t, time.Minute, "the shares are gone", func() error {
			for _, m := range r.nodes {
				if _, err := r.footprint(m); err != nil {
					return err
				}
			}
			return nil
		})
		for _, m := range r.nodes {
			f, err := r.footprint(m)
			r.check(err)
			servers = append(servers, f)
		}
		return servers
	}
	if !testenv.Soak() {
		t.Logf("after 20: %+v", visit(2))
		r.reportCrashes()
		return
	}
	before := visit(12) // these fill their pool of the audit log
	after := visit(38)
	r.reportCrashes()
	t.Logf("after 120: %+v\nafter 500: %+v", before, after)
	const more = 380
	for i, b := range before {
		a := after[i]
		if a.StateBytes-b.StateBytes > 10*more || a.Series-b.Series > more/4 || a.Goroutines-b.Goroutines > more/4 {
			t.Errorf("%s has grown from %+v to %+v", r.nodes[i].name, b, a)
		}
	}
}
