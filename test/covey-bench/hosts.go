package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// deps is where scripts/install-bench-deps puts the frameworks and tools.
	deps      = "/usr/local/share/covey-bench"
	appDomain = "app.example.com"
	// appResponse is the response to every request.
	appResponse = `{"ok":true}`
)

// nginxConfig takes the upstream servers and the address to listen on. It keeps connections open and
// writes no access log, because the defaults would make nginx easy to beat.
const nginxConfig = `daemon off;
pid nginx.pid;
error_log stderr crit;
worker_processes auto;
worker_rlimit_nofile 16384;
events { worker_connections 16384; }
http {
	access_log off;
	keepalive_requests 1000000;
	upstream app { least_conn; %s keepalive 1000; keepalive_requests 1000000; }
	server {
		listen %s backlog=4096;
		location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; }
	}
}
`

// app is a program in testdata that uses a real framework, and knows nothing of Covey.
type app struct {
	name, title string
	command     string // serves on $PORT
	// worker marks a Workers module. Covey and workerd load it without the command.
	worker bool
	dir    string // set by assemble
}

func apps() []app {
	return []app{
		{name: "express", title: "Express", command: "node server.js"},
		{name: "fastapi", title: "FastAPI", command: "uvicorn main:app --port $PORT --log-level warning"},
		{name: "hono", title: "Hono", command: "node alone.mjs", worker: true},
	}
}

// assemble puts the app and its packages in a new directory, from which every host runs it.
func (a *app) assemble(ctx context.Context, parent string) (err error) {
	if _, err := os.Stat(deps); err != nil {
		return fmt.Errorf("%w; run scripts/install-bench-deps", err)
	}
	if a.dir, err = os.MkdirTemp(parent, a.name); err != nil {
		return err
	}
	if err := os.CopyFS(a.dir, os.DirFS("test/covey-bench/testdata/"+a.name)); err != nil {
		return err
	}
	manifest := "name: web\ndomains: [" + appDomain + "]\n"
	script := "cp -a " + deps + "/" + a.name + "/. ." // Python's bytecode is valid only with the files' times
	if a.worker {
		manifest += "runtime: nodejs\n"
		script = "NODE_PATH=" + deps + "/tools/node_modules esbuild index.mjs alone.mjs --bundle --format=esm " +
			"--platform=node --outdir=. --out-extension:.js=.mjs --allow-overwrite --log-level=error"
	} else {
		manifest += "runtime: http\ncommand: " + a.command + "\n"
	}
	if err := a.shell(ctx, script).Run(); err != nil {
		return fmt.Errorf("%s: %w", script, err)
	}
	return os.WriteFile(filepath.Join(a.dir, "covey.yaml"), []byte(manifest), 0o644)
}

// shell prepares a script in the app's directory. It finds the system's interpreters, as functions do.
func (a *app) shell(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Dir = a.dir
	cmd.Stderr = os.Stderr
	cmd.Env = []string{"PATH=vendor/bin:/usr/bin:/bin:" + deps + "/tools", "PYTHONPATH=vendor"}
	return cmd
}

// host is a way to run an app. Its text follows the app's title in a row's name.
type host string

const (
	onCovey     host = "on Covey"
	alone       host = "alone"
	behindNginx host = "behind nginx"
	onWorkerd   host = "on workerd"
)

// server is an app on a host.
type server struct {
	proxies []int // pids of the daemons or proxies
	addr    string
	// launched is when the app's process was started. Covey starts it at the first call, so there it
	// is when the node became ready for that.
	launched time.Time
	pids     []int
	stops    []func()
}

func (s *server) stop() {
	for _, stop := range slices.Backward(s.stops) {
		stop()
	}
}

// serve runs an app on a host until use returns.
func (b *bench) serve(ctx context.Context, a app, h host, use func(*server) error) (err error) {
	s := &server{}
	defer s.stop()
	switch h {
	case onCovey:
		err = b.deployApp(ctx, a, s)
	case alone:
		err = s.launch(ctx, a, a.command)
	case behindNginx:
		err = s.launchWithNginx(ctx, a, b.dir)
	case onWorkerd:
		err = s.launch(ctx, a, "workerd serve workerd.capnp --socket-addr http=127.0.0.1:$PORT")
	}
	if err != nil {
		return err
	}
	return use(s)
}

// deployApp deploys the app on a fresh node, without starting an instance.
func (b *bench) deployApp(ctx context.Context, a app, s *server) (err error) {
	if b.cluster, err = startCluster(ctx, b.covey, b.dir, 1); err != nil {
		return err
	}
	node := b.cluster.members[0]
	s.addr = node.api
	s.pids = []int{node.pid()}
	s.stops = []func(){b.cluster.stop}
	if err := b.runCLI(ctx, "deploy", a.dir, "--allow-unauthenticated", "--no-check"); err != nil {
		return err
	}
	err = await(ctx, time.Minute, func() error {
		before := s.cpu()
		pause(ctx, 500*time.Millisecond)
		if (s.cpu() - before).Abs() > 20*time.Millisecond {
			return errors.New("the node is still preparing the code")
		}
		return b.cluster.checkCold(ctx)
	})
	s.launched = time.Now()
	return err
}

// launch runs one of the app's commands with a free port, and waits until it listens.
func (s *server) launch(ctx context.Context, a app, command string) (err error) {
	s.addr, err = s.listen(ctx, func(port int) *exec.Cmd {
		s.launched = time.Now()
		return a.shell(ctx, fmt.Sprintf("export PORT=%d; exec %s", port, command))
	})
	return err
}

// listen runs a command with a free port, and returns its address once it listens.
func (s *server) listen(ctx context.Context, command func(port int) *exec.Cmd) (addr string, _ error) {
	port, err := freePort()
	if err != nil {
		return "", err
	}
	if err := s.run(command(port)); err != nil {
		return "", err
	}
	addr = fmt.Sprint("127.0.0.1:", port)
	return addr, awaitListener(ctx, addr)
}

// run starts a process, which stop kills.
func (s *server) run(cmd *exec.Cmd) error {
	p, err := start(cmd)
	if err != nil {
		return err
	}
	s.pids = append(s.pids, p.pid())
	s.stops = append(s.stops, p.kill)
	return nil
}

// launchWithNginx runs the app once for each CPU, and nginx in front.
func (s *server) launchWithNginx(ctx context.Context, a app, dir string) error {
	var upstreams string
	for range runtime.NumCPU() {
		if err := s.launch(ctx, a, a.command); err != nil {
			return err
		}
		upstreams += "server " + s.addr + " max_fails=0; "
	}
	port, err := freePort()
	if err != nil {
		return err
	}
	s.addr = fmt.Sprint("127.0.0.1:", port)
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, upstreams, s.addr), 0o644); err != nil {
		return err
	}
	cmd := exec.Command("/usr/sbin/nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	cmd.Stderr = os.Stderr
	p, err := start(cmd)
	if err != nil {
		return fmt.Errorf("%w; run scripts/install-bench-deps", err)
	}
	s.pids = append(s.pids, p.pid())
	s.stops = append(s.stops, p.terminate) // a kill would leave its workers running
	return awaitListener(ctx, s.addr)
}

func awaitListener(ctx context.Context, addr string) error {
	return await(ctx, 20*time.Second, func() error {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// get returns a load of requests for a path.
func (s *server) get(path string) loadgen.Load {
	return loadgen.Load{Addr: s.addr, Host: appDomain, Method: "GET", Path: path, WantBody: len(appResponse), Callers: spikeConnections}
}

// callInTurn sends some requests one after the other, and fails if one does.
func (s *server) callInTurn(ctx context.Context, path string, calls int) (loadgen.Result, error) {
	load := s.get(path)
	load.Callers = 1
	load.Calls = calls
	load.Duration = time.Minute
	r, err := loadgen.Run(ctx, load)
	return r, errors.Join(err, r.FirstError)
}

// cpu returns the CPU time of the app and its host.
func (s *server) cpu() (sum time.Duration) {
	for _, pid := range s.pids {
		sum += treeCPU(pid)
	}
	return sum
}

// memory returns the PSS of the app and its host, in KiB.
func (s *server) memory() (sum float64) {
	for _, root := range s.pids {
		for _, pid := range append(descendants(root), root) {
			pss, _ := memory(pid)
			sum += pss
		}
	}
	return sum
}
