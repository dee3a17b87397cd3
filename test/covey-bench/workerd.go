package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// wranglerDeps is where scripts/install-test-deps puts Wrangler, its Node.js, and the engine that Covey pins.
	wranglerDeps = "/usr/local/share/covey-test/wrangler"
	enginePack   = wranglerDeps + "/workerd.tgz"
	// honoWrangler deploys the bundle as it is, with the date of testdata/hono/workerd.capnp.
	honoWrangler = `{"name": "web", "main": "index.mjs", "no_bundle": true, "compatibility_date": "2025-10-01"}`
	// workerCallers is how many clients call a Worker at once.
	workerCallers = 16
)

// engineRun is one way to serve Hono, and what its processes use.
type engineRun struct {
	name   string
	server *server
	header []string

	cpu           []float64 // µs for a call, in each round
	fresh, loaded float64   // KiB of anonymous memory
}

// honoOnWorkerd compares all processes of an instance with the same engine and bundle alone.
func (b *bench) honoOnWorkerd(ctx context.Context) error {
	hono := app{name: "hono", worker: true}
	if err := hono.assemble(ctx, b.dir); err != nil {
		return err
	}
	if err := errors.Join(
		os.WriteFile(filepath.Join(hono.dir, "wrangler.json"), []byte(honoWrangler), 0o644),
		os.WriteFile(filepath.Join(hono.dir, "covey.yaml"), []byte("domains: ["+appDomain+"]\nminInstances: 1\nmaxInstances: 1\n"), 0o644),
	); err != nil {
		return err
	}
	if err := b.deployWorker(ctx, hono.dir, "--no-check"); err != nil {
		return err
	}
	engineDir := filepath.Join(b.dir, "engine")
	if err := hono.shell(ctx, fmt.Sprintf("mkdir %[1]s && tar -xzf %s -C %[1]s", engineDir, enginePack)).Run(); err != nil {
		return fmt.Errorf("unpack %s: %w", enginePack, err)
	}
	lone, proxied, instance := &server{}, &server{}, &server{addr: b.cluster.members[0].api}
	for _, s := range []*server{lone, proxied} {
		defer s.stop()
		if err := s.launch(ctx, hono, engineDir+"/package/bin/workerd serve workerd.capnp --socket-addr http=127.0.0.1:$PORT 2>&1"); err != nil {
			return err
		}
	}
	if _, err := instance.callInTurn(ctx, "/hello", 1); err != nil {
		return err
	}
	if instance.pids = b.cluster.workerInstances(); len(instance.pids) != 1 {
		return fmt.Errorf("the Worker has %d instances, want 1", len(instance.pids))
	}
	return b.compareEngines(ctx, []*engineRun{
		{name: "Hono on workerd alone", server: lone},
		{name: "The same, with the headers that a node adds", server: proxied, header: []string{
			"X-Forwarded-Proto: http", "X-Forwarded-Host: " + appDomain, "X-Forwarded-For: 127.0.0.1", "Cf-Connecting-Ip: 127.0.0.1",
			"X-Covey-Trigger: web.default", "X-Covey-Request-Id: " + strings.Repeat("0", 26),
		}},
		{name: "Hono's instance on Covey", server: instance},
	})
}

// compareEngines loads the servers in turn, and adds a row for each. Ratios refer to the first.
func (b *bench) compareEngines(ctx context.Context, runs []*engineRun) error {
	for _, run := range runs {
		if _, err := run.server.callInTurn(ctx, "/hello", 1); err != nil {
			return err
		}
		run.fresh = run.server.anonymous()
	}
	for range b.plan.rounds + 1 {
		for _, run := range runs {
			load := run.server.get("/hello")
			load.Header = run.header
			load.Callers = workerCallers
			load.Calls = b.sized(20_000) // not a duration, so that all make the same garbage
			load.Duration = time.Minute
			before := run.server.cpu()
			r, err := loadgen.Run(ctx, load)
			if err := errors.Join(err, r.FirstError); err != nil {
				return err
			}
			run.cpu = append(run.cpu, micros(run.server.cpu()-before)/float64(r.Calls))
			run.loaded = max(run.loaded, run.server.anonymous())
		}
	}
	cpu := func(f *engineRun) float64 { return median(f.cpu[1:]) } // the first round warms up the compiler
	base := runs[0]
	for _, f := range runs {
		b.report.add(row{Name: f.name, Cells: []cell{
			{"CPU µs per call", number(cpu(f))},
			{"CPU ratio", number(cpu(f) / cpu(base))},
			{"memory, new", mebibytes(f.fresh)},
			{"ratio, new", number(f.fresh / base.fresh)},
			{"memory under load", mebibytes(f.loaded)},
			{"ratio under load", number(f.loaded / base.loaded)},
		}})
	}
	return nil
}

// anonymous returns the anonymous memory of the server's processes, in KiB.
func (s *server) anonymous() (sum float64) {
	for _, root := range s.pids {
		for _, pid := range append(descendants(root), root) {
			sum += anonymous(pid)
		}
	}
	return sum
}

// deployWorker deploys a Wrangler project. The first call for a project also installs the engine.
func (b *bench) deployWorker(ctx context.Context, dir string, flags ...string) error {
	if _, err := os.Stat(enginePack); err != nil {
		return fmt.Errorf("%w; run scripts/install-test-deps", err)
	}
	if os.Symlink(wranglerDeps+"/node_modules", filepath.Join(dir, "node_modules")) == nil {
		if err := b.runCLI(ctx, "runtime", "install", "workerd1", "--from", enginePack); err != nil {
			return err
		}
	}
	cmd := exec.CommandContext(ctx, b.covey, append([]string{"deploy", "--yes", "--allow-unauthenticated", dir, "--data-dir", b.cluster.members[0].dir}, flags...)...)
	cmd.Env = append(os.Environ(), "PATH="+wranglerDeps+"/bin:"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("deploy: %w: %s", err, out)
	}
	return nil
}

// workerInstances returns the first process of each instance that runs the engine.
func (c *nodes) workerInstances() (pids []int) {
	for _, m := range c.members {
		for _, child := range family()[m.pid()] {
			if slices.ContainsFunc(descendants(child), isEngine) {
				pids = append(pids, child)
			}
		}
	}
	return pids
}

func isEngine(pid int) bool {
	command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have exited
	return strings.Contains(string(command), "workerd\x00serve\x00")
}

// d1 measures inserts into a D1 database with default settings, and how long they pause at a deploy and at a crash.
func (b *bench) d1(ctx context.Context) error {
	dir := filepath.Join(b.dir, "d1")
	if err := os.CopyFS(dir, os.DirFS("test/covey-bench/testdata/d1")); err != nil {
		return err
	}
	if err := b.deployWorker(ctx, dir); err != nil {
		return err
	}
	s := &server{addr: b.cluster.members[0].api}
	for _, m := range b.cluster.members {
		s.pids = append(s.pids, m.pid())
	}
	if _, err := s.callInTurn(ctx, "/insert", 100); err != nil {
		return err
	}
	for _, callers := range []int{1, workerCallers} {
		if err := b.d1Inserts(ctx, s, callers); err != nil {
			return err
		}
	}
	if err := b.d1Pause(ctx, s, "d1_deploy", func() error { return b.deployWorker(ctx, dir, "--env", "VERSION=2") }); err != nil {
		return err
	}
	return b.d1Pause(ctx, s, "d1_instance_kill", func() (err error) {
		for _, pid := range b.cluster.workerInstances() {
			for _, engine := range slices.DeleteFunc(descendants(pid), func(p int) bool { return !isEngine(p) }) {
				err = errors.Join(err, signalProcess(engine, syscall.SIGKILL))
			}
		}
		return err
	})
}

func signalProcess(pid int, signal os.Signal) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return p.Signal(signal)
}

func (b *bench) d1Inserts(ctx context.Context, s *server, callers int) error {
	load := s.get("/insert")
	load.Callers = callers
	load.Duration = 3 * b.plan.each
	var rates, p50, p99, cpu []float64
	for range b.plan.rounds {
		before := s.cpu()
		r, err := loadgen.Run(ctx, load)
		if err := errors.Join(err, r.FirstError); err != nil {
			return err
		}
		rates = append(rates, r.PerSecond())
		p50 = append(p50, micros(r.P50)/1000)
		p99 = append(p99, micros(r.P99)/1000)
		cpu = append(cpu, micros(s.cpu()-before)/float64(max(r.Calls, 1)))
	}
	b.report.add(row{
		Name: "d1_insert", Callers: callers, Unit: "writes/s", Value: median(rates), p50: median(p50), p99: median(p99), CPUUS: median(cpu),
		spread: [2]float64{quantile(rates, 0), quantile(rates, 1)}, note: "the CPU of all nodes and instances",
	})
	return nil
}

// d1Pause reports the longest time without an insert, from a change until the database works on new instances alone.
// It sends ten inserts a second without waiting for them, so that a call that hangs does not hide the recovery.
func (b *bench) d1Pause(ctx context.Context, s *server, name string, change func() error) error {
	old := b.cluster.workerInstances()
	var mu sync.Mutex // guards the next four
	var longest time.Duration
	var sent, failed int
	last := time.Now()
	insert := func() {
		err := s.insert(ctx)
		mu.Lock()
		defer mu.Unlock()
		sent++
		if err != nil {
			failed++
			return
		}
		longest = max(longest, time.Since(last))
		last = time.Now()
	}
	sending, stop := context.WithCancel(ctx)
	var calls sync.WaitGroup
	calls.Go(func() {
		for ; sending.Err() == nil; pause(sending, 100*time.Millisecond) {
			calls.Go(insert)
		}
	})
	err := change()
	if err == nil {
		err = await(ctx, 2*time.Minute, func() error {
			pause(ctx, 500*time.Millisecond) // reading /proc is slow
			if slices.ContainsFunc(b.cluster.workerInstances(), func(pid int) bool { return slices.Contains(old, pid) }) {
				return errors.New("an old instance still runs")
			}
			return s.insert(ctx)
		})
	}
	pause(ctx, time.Second)
	stop()
	calls.Wait()
	if err != nil {
		return err
	}
	b.report.add(row{Name: name, Unit: "s", Value: longest.Seconds(), note: fmt.Sprintf("the longest pause; %d of %d inserts failed, at ten a second", failed, sent)})
	return nil
}

func (s *server) insert(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.addr+"/insert", nil)
	if err != nil {
		return err
	}
	req.Host = appDomain
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}
