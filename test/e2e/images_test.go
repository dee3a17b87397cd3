package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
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

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// registry is a running docker-registry. Its directory has Docker's config.json with the
// password, the registry's log, and the OCI layout from which tests push.
type registry struct {
	addr, dir string
	stop      func()
}

func startRegistry(t *testing.T, layout string) registry {
	r := registry{addr: loopback.Address(t)}
	r.dir = folder(t, "htpasswd", "ann:$2b$04$KOBZ57iTQKxQFM.72rKwwu2opidWDCcj2XKnxKG6g18L5InE.dDNW", // the password is quail
		"registry.yml", "{version: 0.1, log: {level: error}, storage: {filesystem: {rootdirectory: storage}}, "+
			"auth: {htpasswd: {realm: test, path: htpasswd}}, http: {addr: '"+r.addr+"'}}")
	log, err := os.Create(r.dir + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(testenv.Program(t, "docker-registry"), "serve", "registry.yml")
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = r.dir, log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := startProcess(cmd); err != nil {
		t.Fatal(err)
	}
	r.stop = sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	t.Cleanup(r.stop)
	testenv.Poll(t, func() error { return get("http://" + r.addr) })
	shell(t, `cd "$1"; skopeo login --tls-verify=false --authfile config.json -u ann -p quail "$2"; cp -r "$3" layout`,
		r.dir, r.addr, testenv.Dependency(t, layout))
	return r
}

// push runs a script that edits the layout, and pushes a tag to the repository of that name.
func (r registry) push(t *testing.T, tag, script string, args ...string) {
	t.Helper()
	shell(t, fmt.Sprintf("cd %q\n%s\nskopeo copy -q --dest-tls-verify=false --authfile config.json oci:layout:%s docker://%s/%[3]s",
		r.dir, script, tag, r.addr), args...)
}

// deploy deploys a repository's image through the first node, to run on nodes with the label n.
func (r registry) deploy(c *cluster, name, repository string, n int, flags ...string) (string, error) {
	return run("env", append([]string{
		"DOCKER_CONFIG=" + r.dir, coveyBin, "deploy", name, "--image", r.addr + "/" + repository, "--set", "nodeSelector." + fmt.Sprint("n=", n),
		"--set", "startTimeout=1m", "--timeout", "1m", "--data-dir", c.nodes[0].dir,
	}, flags...)...)
}

func TestIntegrationImagesFromARegistry(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "umoci")
	testenv.Program(t, "skopeo")
	r := startRegistry(t, "images")
	c := newClusterWith(t, 3, imageNodeFlags)
	r.push(t, "nginx", "")
	r.push(t, "lambda-python", "")
	// A random file name makes this image's layer, and so its mounts, unique on the machine.
	r.push(t, "static", `mkdir root; cp "$1" root/webapp; touch "root/$2"; umoci new --image layout:static; umoci insert --image layout:static root /
		umoci config --image layout:static --config.entrypoint /webapp --config.cmd 8080 --config.exposedports 8080 --config.user 1000`, webappBin(), rand.Text())
	c.awaitHealthy(3, formTime)
	if _, err := (registry{addr: r.addr, dir: t.TempDir()}).deploy(c, "static", "static", 0); !strings.Contains(fmt.Sprint(err), "docker login") {
		t.Errorf("without the password: %v", err)
	}
	deploy := func(name, repository string, n int, flags ...string) {
		t.Helper()
		testenv.Within(t, 3*testenv.Timeout, "deploy "+name, func() error { // a busy node may seem unreachable for a moment
			_, err := r.deploy(c, name, repository, n, flags...)
			return err
		})
	}
	deploy("static", "static", 0, "--set", "idleTTL=1s")
	deploy("nginx", "nginx", 1)
	deploy("lambda-python", "lambda-python", 2)
	c.covey("trigger", "create", "nginx", "nginx", "--route", "/{path*}", "--auth", "public", "--data-dir", c.nodes[0].dir)
	for _, entry := range c.nodes {
		c.awaitAnswer(entry, "static", "")
		awaitNginx(t, entry)
		c.awaitAnswer(entry, "lambda-python", `"cwd": "/var/task"`)
	}
	staticLayer := filepath.Base(c.nodes[0].files("layers/*")[0])

	before := c.nodes[2].files("layers/*.json")
	r.push(t, "changed", `echo 'def handler(e, c): return "changed"' >app.py; umoci insert --image layout:lambda-python --tag changed app.py /var/task/app.py`)
	deploy("lambda-python", "changed", 2)
	c.awaitAnswer(c.nodes[0], "lambda-python", `"changed"`)
	testenv.Poll(t, func() error {
		pulled := regexp.MustCompile(`GET /v2/changed/blobs/\S+`).FindAllString(string(tail(r.dir+"/log", 1<<20)), -1)
		slices.Sort(pulled)
		if after := c.nodes[2].files("layers/*.json"); len(slices.Compact(pulled)) != 2 || len(after) != len(before)+1 {
			return fmt.Errorf("pulled %q and unpacked %d layers, want only the config and the new layer", pulled, len(after)-len(before))
		}
		return nil
	})

	testStartsLeaveNothing(t, c, staticLayer)
	deploy("static", "static", 0, "--yes")    // it overwrites those updates
	deploy("nginx", "nginx", 0, "--no-check") // for the node that will replace the first
	r.stop()
	testNodesDieWithImages(t, c, staticLayer)
}

func imageNodeFlags(n int) []string {
	return []string{"--runtimes", "http,lambda", "--node-label", fmt.Sprint("n=", n)}
}

func testStartsLeaveNothing(t *testing.T, c *cluster, layer string) {
	cl := c.client(c.nodes[0])
	for i := range testenv.Size(30, 1000) {
		testenv.Poll(t, func() error {
			d, err := cl.Update(t.Context(), "default", "static", wire.UpdateRequest{Settings: map[string]any{"env": map[string]any{"START": fmt.Sprint(i)}}, NoCheck: true})
			if err == nil {
				_, err = cl.Invoke(t.Context(), &client.Call{Function: "static", Qualifier: fmt.Sprint(d.Number)})
			}
			return err
		})
	}
	testenv.Poll(t, func() error { return expectMounted(layer, false) }) // after the idle TTL
}

func testNodesDieWithImages(t *testing.T, c *cluster, layer string) {
	// The deploying node dies while it runs an image and receives a layer.
	first, join := c.nodes[0], c.joinToken()
	testenv.Poll(t, func() error {
		c.awaitAnswer(first, "static", "")
		return expectMounted(layer, true)
	})
	cl := c.once(first)
	stop := keepTrying(t, func(ctx context.Context) {
		stalled, w := io.Pipe()
		context.AfterFunc(ctx, func() { _ = w.Close() })
		_, _ = cl.UploadFor(ctx, "default", wire.Blob{Digest: "sha256:" + strings.Repeat("0", 64), Size: 2 << 20}, func() (io.ReadCloser, error) {
			return io.NopCloser(io.MultiReader(io.LimitReader(rand.Reader, 1<<20), stalled)), nil
		})
	})
	testenv.Until(t, "the upload has begun", func() bool { return len(first.files("blobs/staging/*")) > 0 })
	first.kill()
	stop()
	testenv.Poll(t, func() error { return expectMounted(layer, false) })

	// A new node gets the layers from its peers, and dies while it unpacks them.
	late := newNode(t, "late")
	c.nodes = append(c.nodes, late)
	late.start(append(imageNodeFlags(0), "--join", join)...)
	c.awaitAnswer(late, "static", "")
	cl = c.once(late)
	stop = keepTrying(t, func(ctx context.Context) { _, _ = cl.Invoke(ctx, &client.Call{Function: "nginx"}) })
	testenv.Until(t, "unpacking has begun", func() bool { return len(late.files("layers/*")) > 2 })
	late.kill()
	stop()
	t.Logf("the kill left %q", late.files("layers/partial-*")) // nothing, if this test was slower than the node
	testenv.Poll(t, func() error { return expectMounted(layer, false) })

	late.start(imageNodeFlags(0)...)
	awaitNginx(t, late)
	first.start(imageNodeFlags(3)...)
	for _, n := range []*node{first, late} {
		testenv.Poll(t, func() error {
			if left := slices.Concat(n.files("layers/*-*"), n.files("blobs/staging/*")); len(left) > 0 {
				return fmt.Errorf("%s still has %q", n.name, left)
			}
			return nil
		})
	}
}

// keepTrying repeats a request in the background, until stop is called or the test ends.
func keepTrying(t *testing.T, request func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			request(ctx)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
		}
	})
	t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// awaitAnswer calls a function through a node until its response contains want.
func (c *cluster) awaitAnswer(entry *node, function, want string) {
	c.t.Helper()
	cl := c.once(entry)
	testenv.Within(c.t, 3*testenv.Timeout, function+" answers through "+entry.name, func() error {
		reply, err := cl.Invoke(c.t.Context(), &client.Call{Function: function})
		if err == nil && (reply.Status != 200 || !strings.Contains(string(reply.Body), want)) {
			err = fmt.Errorf("got %d %q, want %q", reply.Status, reply.Body, want)
		}
		return err
	})
}

func awaitNginx(t *testing.T, entry *node) {
	t.Helper()
	testenv.Within(t, 3*testenv.Timeout, "nginx answers through "+entry.name, func() error {
		if got := (site{entry.api, "/app/default"}).do("GET", "", nil); !strings.Contains(got, "Welcome to nginx!") {
			return errors.New(got)
		}
		return nil
	})
}

// files returns the paths in the node's data directory that match a pattern.
func (n *node) files(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(n.dir, pattern)) // the patterns are valid
	return paths
}

// expectMounted checks whether any thread's mount namespace has an overlay of the layer.
// Every process of an instance is in such a namespace.
func expectMounted(layer string, want bool) error {
	threads, err := filepath.Glob("/proc/[0-9]*/task/*")
	var found []string
	seen := map[string]bool{}
	for _, thread := range threads {
		namespace, err := os.Readlink(thread + "/ns/mnt")
		if err != nil || seen[namespace] { // a thread may end
			continue
		}
		mounts, err := os.ReadFile(thread + "/mountinfo")
		if seen[namespace] = err == nil; strings.Contains(string(mounts), layer) {
			found = append(found, thread)
		}
	}
	if len(found) > 0 != want {
		return errors.Join(err, fmt.Errorf("layer %s is mounted for the threads %q", layer, found))
	}
	return err
}
