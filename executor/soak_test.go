//go:build linux && (amd64 || arm64)

package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
)

// TestCrashesLeaveNothingBehind repeatedly crashes native and hosted instances
// alongside a function that must be unaffected. No process, descriptor, cgroup,
// directory or memory may leak. `make soak` runs ten thousand crashes.
func TestCrashesLeaveNothingBehind(t *testing.T) {
	cycles := 60
	if testenv.Soak() {
		cycles = 10_000
	}
	have := detected(t)
	binary(t, "conformance")
	r := newCrashRig(t, have)
	quiet := realSpec("conformance", func(s *Spec) { s.Version = 99 }).sized(0)
	r.mustEcho(t, quiet, "quiet")
	specs := r.specs()
	for _, s := range specs { // exclude one-time allocations
		r.crash(t, s, "first")
	}
	before := r.settled(t)
	var work sync.WaitGroup
	for _, spec := range specs {
		work.Go(func() {
			for i := range cycles / len(specs) {
				r.crash(t, spec, fmt.Sprint(spec.Version, "-", i))
			}
		})
	}
	work.Wait()
	r.mustEcho(t, quiet, "after all")
	after := r.settled(t)
	t.Logf("before %+v, after %d crashes %+v", before, cycles, after)
	// Allow small fluctuations. One leak per crash would exceed them.
	if after.processes > before.processes || after.descriptors > before.descriptors+16 ||
		after.cgroups > before.cgroups || after.directories > before.directories || after.goroutines > before.goroutines+30 {
		t.Errorf("before %+v, after %+v", before, after)
	}
	// The heap may not shrink, but a leak of 1 KB per crash shows in a soak.
	if grown := int64(after.heap) - int64(before.heap); grown > 8<<20+int64(cycles)<<10 {
		t.Errorf("the heap grew by %d bytes in %d crashes", grown, cycles)
	}
}

// crashRig is an executor with functions that crash on request.
type crashRig struct {
	*Executor
	runDir string // where the sandbox keeps private directories
	hosted map[string]runtimes.Runtime
}

func newCrashRig(t *testing.T, have map[string]runtimes.Runtime) *crashRig {
	t.Helper()
	var runtimes []runtimes.Runtime
	for _, rt := range have {
		runtimes = append(runtimes, rt)
	}
	archives := map[string]string{}
	for name, dir := range map[string]string{
		"python": "../plugins/runtime/python/testdata/conformance", "nodejs": "../plugins/runtime/nodejs/testdata/conformance/cjs",
	} {
		archives[name] = packDir(t, os.DirFS(dir))
	}
	dir, err := os.MkdirTemp("", "covey-soak-") // short, to fit socket paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	r := &crashRig{hosted: have, runDir: dir}
	box := newSandbox(t, func(cfg *sandbox.Config) { cfg.RunDir = r.runDir })
	r.Executor = newReal(t, box, func(cfg *Config) {
		code := cfg.Code
		cfg.Runtimes = runtimes
		cfg.Code = func(ctx context.Context, digest string) (*os.File, error) {
			if path, ok := archives[digest]; ok {
				return os.Open(path)
			}
			return code(ctx, digest)
		}
	})
	return r
}

// specs returns one version for each available runtime.
func (r *crashRig) specs() []*Spec {
	specs := []*Spec{realSpec("conformance").sized(0)}
	for _, name := range []string{"python", "nodejs"} {
		if _, ok := r.hosted[name]; ok {
			specs = append(specs, realSpec("conformance", func(s *Spec) {
				s.Runtime, s.Digest, s.Version = name, name, uint64(len(specs)+1)
			}).sized(0))
			specs[len(specs)-1].Digest = name
		}
	}
	return specs
}

// crash starts an instance that completes one call and then crashes.
func (r *crashRig) crash(t *testing.T, spec *Spec, id string) {
	r.mustEcho(t, spec, id)
	resp, err := r.Invoke(t.Context(), spec, operation(t, id+"-crash", program.Input{Op: program.OpExit, N: 3}))
	resp.Release()
	if _, ok := errors.AsType[*plugins.ExitError](err); !ok {
		t.Errorf("crash of %s: %v", spec.Key, err)
	}
}

func (r *crashRig) mustEcho(t *testing.T, spec *Spec, id string) {
	resp, err := r.Invoke(t.Context(), spec, operation(t, id, program.Input{Op: program.OpEcho, Data: id}))
	if err != nil {
		t.Errorf("echo of %s: %v", spec.Key, err)
		return
	}
	resp.Release()
}

// leftovers counts the resources that could leak.
type leftovers struct {
	processes, descriptors, cgroups, directories, goroutines int
	heap                                                     uint64
}

// settled returns the counts once the executor is idle.
func (r *crashRig) settled(t *testing.T) leftovers {
	t.Helper()
	var now leftovers
	same := 0
	testenv.Poll(t, func() error {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		next := leftovers{
			processes: childrenOfThis(), descriptors: entries("/proc/self/fd"), goroutines: runtime.NumGoroutine(),
			cgroups: r.cgroups(), directories: len(r.privateDirs()),
		}
		last := now
		last.heap = 0
		if next != last {
			same = 0
		}
		now = next
		now.heap = m.HeapAlloc
		if same++; same < 20 {
			return errors.New("not at rest")
		}
		return nil
	})
	return now
}

func entries(dir string) int {
	list, _ := os.ReadDir(dir)
	return len(list)
}

// childrenOfThis counts this process's remaining children.
func childrenOfThis() int {
	n := 0
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		n += len(strings.Fields(string(text)))
	}
	return n
}

// cgroups counts the cgroups of instances. Their parent has the name of the sandbox's run directory.
func (r *crashRig) cgroups() (n int) {
	own, _ := filepath.Glob(filepath.Join(r.runDir, "covey-*"))
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, d os.DirEntry, err error) error {
		if err != nil || !strings.HasPrefix(d.Name(), "i-") {
			return nil // other tests remove cgroups meanwhile
		}
		if filepath.Base(filepath.Dir(path)) == filepath.Base(own[0]) {
			n++
		}
		return filepath.SkipDir
	})
	return n
}

// privateDirs returns the instances' private directories.
func (r *crashRig) privateDirs() []string {
	found, _ := filepath.Glob(filepath.Join(r.runDir, "covey-*", "[0-9a-z]*"))
	return found
}
