package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// nextRoute performs a step for each request. Next.js bundles the driver and the npm package into it.
const nextRoute = `import { inside } from '../driver.js';
export const POST = async (request) => Response.json(await inside(await request.json()));
`

// TestIntegrationClientsWorkInsideHosts runs the conformance suite inside the programs that users put the SDKs into.
func TestIntegrationClientsWorkInsideHosts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClientCluster(t, 1)
	hosts := map[string]func(*testing.T) driver{
		"gunicorn-sync":     c.underPython("gunicorn --workers=2 --timeout=0 --bind=HOST:PORT hosted:wsgi"),
		"gunicorn-threaded": c.underPython("gunicorn --threads=8 --timeout=0 --bind=HOST:PORT hosted:wsgi"),
		"gunicorn-gevent":   c.underPython("gunicorn --worker-class=gevent --timeout=0 --bind=HOST:PORT hosted:wsgi"),
		"uvicorn":           c.underPython("uvicorn --lifespan=off --no-access-log --host=HOST --port=PORT hosted:asgi"),
		"atexit":            c.atExit("atexit"),
		"atexit-async":      c.atExit("atexit", "async"),
		"late-thread":       c.atExit("thread"),
		"late-thread-async": c.atExit("thread", "async"),
		"esbuild-cjs":       c.bundled("cjs", "bundle.cjs"),
		"esbuild-esm":       c.bundled("esm", "bundle.mjs"),
		"next":              c.underNext,
	}
	for name, start := range hosts {
		t.Run(name, func(t *testing.T) {
			d := start(t)
			for title, conform := range conformanceCases {
				t.Run(title, func(t *testing.T) { conform(sdkUser{t, d}) })
			}
			t.Run("at once", func(t *testing.T) { conformAtOnce(sdkUser{t, d}) })
			if name == "next" || strings.HasPrefix(name, "esbuild") {
				u := sdkUser{t, d}
				id := must[string](u, op("submit", fields{"n": 1}).on("declared", ""))
				u.want(op("wait", id).on("declared", ""), fields{"n": 1})
			}
		})
	}
}

// conformAtOnce gives the host concurrent steps, which it serves in its own way.
func conformAtOnce(u sdkUser) {
	var all sync.WaitGroup
	for n := range 24 {
		all.Go(func() {
			var id string
			if o := u.try(op("submit", "task", fields{"n": n})); o.Error != nil || json.Unmarshal(o.Value, &id) != nil {
				u.t.Errorf("call %d: %+v", n, o.Error)
				return
			}
			u.want(op("wait", id), fields{"n": n})
		})
	}
	all.Wait()
}

// underPython returns what starts a server, given the module and its arguments.
func (c clientCluster) underPython(command string) func(*testing.T) driver {
	return func(t *testing.T) driver {
		path := c.aiohttp + ":" + testenv.Dependency(t, "web-python") + ":" + testenv.Dependency(t, "gevent")
		return c.serve(t, c.dir+"/python", "/usr/bin/python3 -B -m "+command, "PYTHONPATH="+path)
	}
}

// atExit reaches the node by a name, which Python's thread pools no longer resolve at that time.
func (c clientCluster) atExit(args ...string) func(*testing.T) driver {
	return func(t *testing.T) driver {
		front := httptest.NewServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.nodes[0].api}))
		t.Cleanup(front.Close)
		cmd := exec.Command("/usr/bin/python3", append([]string{"-B", "-S", c.dir + "/python/hosted.py"}, args...)...)
		cmd.Env = []string{"COVEY_ADDR=" + strings.Replace(front.URL, "127.0.0.1", "localhost", 1), "COVEY_TOKEN=" + c.token, "PYTHONPATH=" + c.aiohttp}
		return startDriver(t, cmd)
	}
}

// bundled runs the driver as one file, in a folder without packages.
func (c clientCluster) bundled(format, name string) func(*testing.T) driver {
	return func(t *testing.T) driver {
		bundle := filepath.Join(t.TempDir(), name)
		build := exec.Command(currentNode(t), testenv.Dependency(t, "typescript")+"/node_modules/esbuild/bin/esbuild",
			c.dir+"/node/driver.ts", "--bundle", "--platform=node", "--format="+format, "--outfile="+bundle)
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		cmd := exec.Command(currentNode(t), bundle, "cluster")
		cmd.Env = c.at()
		return startDriver(t, cmd)
	}
}

func (c clientCluster) underNext(t *testing.T) driver {
	dir := t.TempDir()
	// Next.js does not follow a link out of the project. Hard links need one file system.
	_, err := run("sh", "-c", `cp -al "$0" "$1" 2>/dev/null || cp -a "$0" "$1"`, testenv.Dependency(t, "next")+"/node_modules", dir)
	check(t, err)
	check(t, os.CopyFS(dir+"/node_modules/covey", os.DirFS(c.dir+"/node/node_modules/covey")))
	_, err = run(currentNode(t), testenv.Dependency(t, "typescript")+"/node_modules/esbuild/bin/esbuild", c.dir+"/node/driver.ts", "--outfile="+dir+"/driver.js")
	check(t, err)
	check(t, os.Mkdir(dir+"/app", 0o755))
	check(t, os.WriteFile(dir+"/app/route.js", []byte(nextRoute), 0o644))
	check(t, os.WriteFile(dir+"/package.json", []byte("{}"), 0o644))
	const next, offline = "node_modules/next/dist/bin/next", "NEXT_TELEMETRY_DISABLED=1"
	build := exec.Command(currentNode(t), next, "build")
	build.Dir, build.Env = dir, []string{offline, "HOME=" + dir, "PATH=" + filepath.Dir(currentNode(t))}
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return c.serve(t, dir, currentNode(t)+" "+next+" start --hostname=HOST --port=PORT", offline)
}

// currentNode returns a newer Node.js than Debian's.
func currentNode(t *testing.T) string { return testenv.Dependency(t, "wrangler") + "/bin/node" }

// serve runs a web server until the test ends, and sends it each step as a request. command has HOST and PORT in place of its address.
func (c clientCluster) serve(t *testing.T, dir, command string, env ...string) driver {
	address := loopback.Address(t)
	host, port, err := net.SplitHostPort(address)
	check(t, err)
	args := strings.Fields(strings.NewReplacer("HOST", host, "PORT", port).Replace(command))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(append(c.at(), "HOME="+t.TempDir()), env...), t.Output()
	check(t, startProcess(cmd))
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	testenv.Poll(t, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return func(ctx context.Context, s step) (o outcome) {
		body, _ := json.Marshal(s) // a step is plain data
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address, bytes.NewReader(body))
		if err != nil {
			return driverFailed(err)
		}
		resp, err := web.Do(req)
		if err != nil {
			return driverFailed(err)
		}
		defer resp.Body.Close()
		if err := json.NewDecoder(resp.Body).Decode(&o); err != nil {
			return driverFailed(err)
		}
		return o
	}
}
