package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationMapOfMoreBytesThanTheQuota passes 10 GiB through three nodes with a quota of 4 GiB, while a node and
// the command are killed. Without COVEY_SOAK it has 1/64 of that size.
func TestIntegrationMapOfMoreBytesThanTheQuota(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	gib := testenv.Size[int64](1<<30/64, 1<<30)
	quota := 4 * gib
	patience := testenv.Size(5*testenv.Timeout, time.Hour)
	c := newCluster(t, 3)
	o := operator{t, c.nodes[0].dir}
	o.do("deploy %s", folder(t, "covey.yaml", "name: work\nruntime: exec\ncommand: ./run\ntimeout: 10m", "run", swapScript))
	o.do("app limits default --max-storage %d", quota)
	c.awaitHealthy(3, formTime)
	dir := t.TempDir()
	want, total := writeVideos(t, filepath.Join(dir, "in"), gib)

	watch := watchUsage(t)
	for _, n := range c.nodes {
		watch.add(n.name, n.pid(), n.dir)
	}
	saved := func(most int) func() error {
		return func() error {
			if found, _ := filepath.Glob(filepath.Join(dir, "out", "[^.]*")); len(found) < most {
				return fmt.Errorf("%d of %d results", len(found), most)
			}
			return nil
		}
	}
	first := c.mapFolder(dir, c.nodes[0], patience)
	watch.add("the first command", first.Process.Pid, "")
	testenv.Within(t, patience, "the first results", saved(len(want)/8))
	c.nodes[0].kill()
	testenv.Within(t, patience, "results without a node", saved(len(want)/3))
	_ = first.Process.Kill() // a small run may have ended
	_ = first.Wait()
	c.nodes[0].start()
	watch.add(c.nodes[0].name+" after its restart", c.nodes[0].pid(), c.nodes[0].dir)
	second := c.mapFolder(dir, c.nodes[1], patience)
	watch.add("the second command", second.Process.Pid, "")
	check(t, second.Wait())

	for name, digest := range want {
		if got := digestOf(t, filepath.Join(dir, "out", name)); got != digest {
			t.Errorf("the result of %s has the digest %s, want %s", name, got, digest)
		}
	}
	var wrote int64
	for _, u := range watch.stop() {
		t.Logf("%s grew by %d MiB of memory and %d MiB of disk, and wrote %d MiB", u.name, u.memory.growth()>>20, u.disk.growth()>>20, u.written.growth()>>20)
		if u.memory.growth() > 200<<20 {
			t.Errorf("%s grew by more than 200 MiB", u.name)
		}
		// A small run is over before the leases on its blobs are.
		if testenv.Soak() && u.disk.growth() > 2*quota {
			t.Errorf("the disk of %s grew by more than twice the quota", u.name)
		}
		if u.dir != "" {
			wrote += u.written.growth()
		}
	}
	t.Logf("for each byte of input, the daemons wrote %.1f to their disks, and loopback carried %.1f (with other tests' traffic)",
		float64(wrote)/float64(total), float64(watch.sent.growth())/float64(total))
	if testenv.Soak() {
		for _, n := range c.nodes {
			testenv.Until(t, n.name+" frees its disk", func() bool { return diskUse(filepath.Join(n.dir, "blobs")) < quota/8 })
		}
	}
}

// swapScript exchanges the bytes a and b.
const swapScript = "#!/bin/sh\nexec tr ab ba\n"

// writeVideos writes ten times gib of random bytes: one file of gib, some of an eighth, and many small ones.
// It returns the digests of their results, by name.
func writeVideos(t *testing.T, dir string, gib int64) (want map[string]string, total int64) {
	check(t, os.Mkdir(dir, 0o755))
	want = map[string]string{}
	random := rand.NewChaCha8([32]byte{1})
	buf := make([]byte, gib/1024)
	var swapped [256]byte
	for b := range swapped {
		swapped[b] = byte(b)
	}
	swapped['a'], swapped['b'] = 'b', 'a'
	for i := 0; total < 10*gib; i++ {
		size := []int64{gib / 8, gib / 256, gib / 32, gib / 16}[i%4]
		if i == 30 {
			size = gib
		}
		name := fmt.Sprintf("video-%03d", i)
		f, err := os.Create(filepath.Join(dir, name))
		check(t, err)
		sum := sha256.New()
		for range size / int64(len(buf)) {
			_, _ = random.Read(buf) // never fails
			_, err := f.Write(buf)
			check(t, err)
			for at, b := range buf {
				buf[at] = swapped[b]
			}
			sum.Write(buf)
		}
		check(t, f.Close())
		want[name] = fmt.Sprintf("%x", sum.Sum(nil))
		total += size
	}
	return want, total
}

func digestOf(t *testing.T, path string) string {
	f, err := os.Open(path)
	check(t, err)
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	check(t, err)
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// mapFolder starts `covey map` from dir/in to dir/out, and kills it after some time.
func (c *cluster) mapFolder(dir string, through *node, most time.Duration) *exec.Cmd {
	t := c.t
	cmd := exec.Command(coveyBin, "map", "work", "in", "--out-dir", "out", "--resume", "videos", "--addr", through.api)
	cmd.Dir = dir
	cmd.Env = append(environment(), "COVEY_TOKEN="+c.token)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	check(t, err)
	defer log.Close()
	cmd.Stderr = log
	check(t, startProcess(cmd))
	hung := time.AfterFunc(most, func() { _ = cmd.Process.Kill() })
	t.Cleanup(func() {
		hung.Stop()
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		t.Logf("covey map through %s said:\n%s", through.name, tail(log.Name(), 2<<10))
	})
	return cmd
}

// peak is the first and the highest of some samples.
type peak struct {
	first, highest int64
	sampled        bool
}

func (p *peak) add(n int64) {
	if !p.sampled {
		p.first = n
		p.sampled = true
	}
	p.highest = max(p.highest, n)
}

func (p *peak) growth() int64 { return p.highest - p.first }

// processUsage is what a process has taken, in bytes. dir is empty unless it is a daemon.
type processUsage struct {
	name, dir             string
	pid                   int
	memory, disk, written peak
}

// usageWatch samples processes until it is stopped.
type usageWatch struct {
	stop func() []*processUsage

	mu        sync.Mutex // guards the rest until stop has returned
	processes []*processUsage
	sent      peak
}

func watchUsage(t *testing.T) *usageWatch {
	w := new(usageWatch)
	stopped := make(chan struct{})
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-time.After(200 * time.Millisecond):
				w.sample()
			}
		}
	})
	w.stop = sync.OnceValue(func() []*processUsage {
		close(stopped)
		sampling.Wait()
		w.sample()
		return w.processes
	})
	t.Cleanup(func() { w.stop() })
	return w
}

func (w *usageWatch) add(name string, pid int, dir string) {
	u := &processUsage{name: name, pid: pid, dir: dir}
	w.mu.Lock()
	for _, earlier := range w.processes {
		if dir != "" && earlier.dir == dir {
			u.disk = earlier.disk
		}
	}
	w.processes = append(w.processes, u)
	w.mu.Unlock()
	w.sample()
}

func (w *usageWatch) sample() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n, ok := numberAfter("/proc/net/dev", " lo:"); ok {
		w.sent.add(n)
	}
	for _, u := range w.processes {
		kib, running := numberAfter(fmt.Sprintf("/proc/%d/status", u.pid), "RssAnon:")
		if !running {
			continue
		}
		u.memory.add(kib << 10)
		if n, ok := numberAfter(fmt.Sprintf("/proc/%d/io", u.pid), "\nwrite_bytes:"); ok {
			u.written.add(n)
		}
		if u.dir != "" {
			u.disk.add(diskUse(u.dir))
		}
	}
}

// numberAfter returns the number that follows a label in a file.
func numberAfter(path, label string) (n int64, ok bool) {
	text, _ := os.ReadFile(path) // a missing file has no label
	_, rest, _ := strings.Cut(string(text), label)
	_, err := fmt.Sscan(rest, &n)
	return n, err == nil
}

// diskUse returns the bytes that the files under dir occupy. It skips those that vanish meanwhile.
func diskUse(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var info syscall.Stat_t
		if syscall.Lstat(path, &info) == nil {
			bytes += info.Blocks * 512
		}
		return nil
	})
	return bytes
}

// TestIntegrationInvokeStreamsAPayloadOfSeveralPieces also reads the result through a node that did not take the call.
func TestIntegrationInvokeStreamsAPayloadOfSeveralPieces(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 2)
	o := operator{t, c.nodes[0].dir}
	o.do("deploy %s", folder(t, "covey.yaml", "name: work\nruntime: exec\ncommand: ./run\ntimeout: 5m", "run", swapScript))
	const size = 64<<20 + 1
	dir := folder(t, "in", strings.Repeat("a", size))
	want := strings.Repeat("b", size)
	if got := o.do("invoke work --async --wait --request-id big --file %s/in", dir); got != want {
		t.Errorf("got %d bytes: %.40q", len(got), got)
	}
	var again strings.Builder
	if err := c.client(c.nodes[1]).InvocationResult(t.Context(), "", "big", &again); err != nil || again.String() != want {
		t.Errorf("the other node gave %d bytes, %v", again.Len(), err)
	}
}
