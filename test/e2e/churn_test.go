package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// churnCodeBytes is the size of each cycle's code. The test's disk has no room for that of a full run.
const churnCodeBytes = 96 << 10

const usageJournal = "usage.journal"

// Each cycle has new code and a new version, in one of a hundred apps.
func TestSoakDeployCallDeleteLevelsOff(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	churn(t, func(cycle int) int { return cycle % 100 }, 0)
}

// A name leaves its usage and its last version number behind. Those records have limits too,
// but it takes 50,000 names to reach them all.
func TestSoakDeletedNamesLeaveLittleBehind(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	churn(t, func(cycle int) int { return cycle }, 8<<10)
}

// churn runs cycles of deployCallDelete, each of which may leave allowance bytes on the heap.
//
// A node keeps deleted code for a day unless its disk is short, so this one has a small disk. Bounded
// records, such as the audit log and the Raft log, fill during the first cycles. The test therefore
// compares the last third of the run with the second.
func churn(t *testing.T, app func(cycle int) int, allowance int) {
	third := testenv.Size(20, 2000)
	testenv.Root(t)
	n := newNode(t, "node-1")
	n.mountDisk("480m")
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	cl := c.client()

	var metrics string
	metric := func(name string) func() int {
		line := regexp.MustCompile(`\n` + name + ` (.*)`)
		return func() int {
			m := line.FindStringSubmatch(metrics)
			if m == nil {
				t.Fatalf("there is no metric %s", name)
			}
			value, _ := strconv.ParseFloat(m[1], 64) // Prometheus wrote it
			return int(value)
		}
	}
	// Garbage comes and goes, both in memory and on disk. A leak raises the lowest sample.
	gauges := []struct {
		name  string
		read  func() int
		slack int
	}{
		{"heap bytes", metric("go_memstats_heap_alloc_bytes"), 3<<20 + third*allowance},
		{"resident bytes", metric("process_resident_memory_bytes"), 16<<20 + 2*third*allowance},
		{"goroutines", metric("go_goroutines"), 20},
		{"open files", metric("process_open_fds"), 20},
		{"bytes of metrics", func() int { return len(metrics) }, 8 << 10},
		// Code may take whatever room the disk has. If the node did not delete it, the deploys would fail.
		{"bytes on disk, without code and usage", func() int { return allocatedExcept(t, n.dir, "blobs", "layers", usageJournal) }, 4 << 20},
		// This file grows by the second, not by the cycle, and is rewritten at 4 MiB. In a sum, that would look like a leak.
		{"bytes of the usage journal", func() int { return allocated(filepath.Join(n.dir, usageJournal)) }, 4 << 20},
	}
	const sampleEvery = 10
	var lowest [3][]int
	for i := range lowest {
		samples := make([][]int, len(gauges))
		for cycle := i * third; cycle < (i+1)*third; cycle++ {
			deployCallDelete(t, cl, fmt.Sprint("n", app(cycle)))
			if cycle%sampleEvery != 0 {
				continue
			}
			metrics = c.metricsText()
			for g, gauge := range gauges {
				samples[g] = append(samples[g], gauge.read())
			}
		}
		for _, s := range samples {
			lowest[i] = append(lowest[i], slices.Min(s[len(s)/2:]))
		}
	}
	for g, gauge := range gauges {
		t.Logf("%s: %d, %d, %d", gauge.name, lowest[0][g], lowest[1][g], lowest[2][g])
		if grown := lowest[2][g] - lowest[1][g]; testenv.Soak() && grown > gauge.slack {
			t.Errorf("%s grew by %d in the last %d cycles, want at most %d", gauge.name, grown, third, gauge.slack)
		}
	}
}

// deployCallDelete creates an app with limits and a function with new code, calls the function
// directly and through its queue, and deletes the app.
func deployCallDelete(t *testing.T, cl *client.Client, name string) {
	t.Helper()
	script := make([]byte, churnCodeBytes)
	_, _ = rand.Read(script) // never fails
	copy(script, fmt.Sprintf("#!/bin/sh\necho called >&2\nprintf %s\nexit\n", name))
	var zip bytes.Buffer
	check(t, archive.PackFile(&zip, "run", bytes.NewReader(script), true))
	// The upload names its app. One that no app pays for would stay for 15 minutes, even on a low disk.
	code := wire.Blob{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(zip.Bytes())), Size: uint64(zip.Len())}
	_, err := cl.UploadFor(t.Context(), name, code, func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(zip.Bytes())), nil })
	check(t, err)
	spec := wire.FunctionSpec{Runtime: "exec", Command: "run", Rate: 100, Artifacts: []wire.Artifact{{Digest: code.Digest, Size: code.Size}}}
	_, err = cl.Deploy(t.Context(), name, name, wire.DeployRequest{FunctionSpec: spec, NoCheck: true})
	check(t, err)
	check(t, cl.PutLimits(t.Context(), name, wire.Limits{Rate: 100}, 0))

	_, err = cl.InvokeAsync(t.Context(), &client.Call{App: name, Function: name}, client.AsyncOptions{})
	check(t, err)
	reply, err := cl.Invoke(t.Context(), &client.Call{App: name, Function: name})
	check(t, err)
	if string(reply.Body) != name {
		t.Fatalf("%s responded with %q", name, reply.Body)
	}
	check(t, cl.DeleteApp(t.Context(), name))
}

// allocatedExcept is allocated, without some of the directory's entries.
func allocatedExcept(t *testing.T, dir string, except ...string) (sum int) {
	entries, err := os.ReadDir(dir)
	check(t, err)
	for _, e := range entries {
		if !slices.Contains(except, e.Name()) {
			sum += allocated(filepath.Join(dir, e.Name()))
		}
	}
	return sum
}
