package cli

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"io"
	"iter"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// imageCluster is two real nodes and a registry.
type imageCluster struct {
	*nodetest.Cluster
	t    *testing.T
	repo string

	mu     sync.Mutex
	pulled []string // the digests of the blobs that the registry served
	cut    string   // the digest of a blob whose next download breaks
}

func newImageCluster(t *testing.T) *imageCluster {
	c := &imageCluster{Cluster: nodetest.Start(t, 2), t: t}
	inner := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if digest := path.Base(r.URL.Path); r.Method == http.MethodGet && digest == c.cut {
			c.cut = ""
			w.Header().Set("Content-Length", "10240")
			_, _ = w.Write(make([]byte, 100))
			return
		} else if r.Method == http.MethodGet {
			c.pulled = append(c.pulled, digest)
		}
		inner.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	c.repo = server.Listener.Addr().String() + "/web"
	admin := c.Client()
	defer admin.Close()
	testenv.Poll(t, func() error { // the event system starts last
		_, err := admin.MissingCode(t.Context(), "shop", []string{"x"})
		return err
	})
	return c
}

func (c *imageCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// push stores an image with one Python package per layer, and returns the layers' digests.
func (c *imageCluster) push(tag, entrypoint string, packages ...string) (digests []string) {
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Config: v1.Config{Entrypoint: []string{entrypoint}}})
	c.must(err)
	for _, p := range packages {
		var content bytes.Buffer
		w, text := tar.NewWriter(&content), "Name: "+p+"\nVersion: 1\n"
		c.must(w.WriteHeader(&tar.Header{Name: p + ".egg-info", Size: int64(len(text))}))
		_, _ = io.WriteString(w, text)
		c.must(w.Close())
		layer := static.NewLayer(append(content.Bytes(), make([]byte, 10240-content.Len())...), types.OCIUncompressedLayer)
		image, err = mutate.AppendLayers(image, layer)
		c.must(err)
		digest, _ := layer.Digest()
		digests = append(digests, digest.String())
	}
	ref, err := name.ParseReference(c.repo + ":" + tag)
	c.must(err)
	c.must(remote.Push(ref, image))
	return digests
}

// expect runs a command line as the admin and checks its output.
func (c *imageCluster) expect(line string, want ...string) {
	c.t.Helper()
	var out bytes.Buffer
	variables := map[string]string{"COVEY_ADDR": c.Nodes[0].APIAddr().String(), "COVEY_TOKEN": c.Token}
	env := Env{Stdout: &out, Stderr: &out, LookupEnv: func(name string) (string, bool) { v, ok := variables[name]; return v, ok }}
	Run(c.t.Context(), env, strings.Fields(line))
	for _, text := range want {
		if !strings.Contains(out.String(), text) {
			c.t.Fatalf("covey %s printed no %q:\n%.5000s", line, text, &out)
		}
	}
}

func TestDeployImage(t *testing.T) {
	t.Parallel()
	c, ctx := newImageCluster(t), t.Context()
	first, second := c.push("1", "/server", "base", "old"), c.push("2", "/lambda-entrypoint.sh", "base", "new")
	deploy := "deploy shop/web --no-check --image " + c.repo
	c.mu.Lock()
	c.cut = first[1]
	c.mu.Unlock()
	c.expect(deploy+":1", "runtime http", "no node can run it")
	served := func(want ...string) {
		t.Helper()
		c.mu.Lock()
		defer c.mu.Unlock()
		pulled := slices.DeleteFunc(c.pulled, func(d string) bool { return !slices.Contains(slices.Concat(first, second), d) })
		// An upload that the cluster asks to repeat downloads its layer again.
		if c.pulled, pulled = nil, slices.Compact(pulled); !slices.Equal(pulled, want) {
			t.Errorf("the registry served the layers %v, want %v", pulled, want)
		}
	}
	served() // the plan comes first

	// Running an image needs privileges, so a member that never starts stands in.
	join := func(runtimes ...string) {
		result, err := c.Nodes[0].Cluster().Propose(ctx, &clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
			Id: "absent", Name: "absent", Os: "linux", Arch: runtime.GOARCH, MemoryBytes: 1 << 30, Runtimes: runtimes,
			Network: clusterpb.NetworkMode_NETWORK_MODE_ENFORCED, PeerAddress: "127.0.0.1:1",
		}}}})
		c.must(cmp.Or(err, state.Refused(result)))
	}
	join("http", "lambda")
	c.expect(deploy+":1", "absent: cannot run container images")
	join("http", "lambda", state.ImageRuntime)
	c.expect(deploy+":1", "layer 2/2 "+first[1][7:19]+" (10 KiB): uploaded", "shop/web:1")
	served(first...)
	for _, n := range c.Nodes {
		for _, digest := range first {
			_, err := os.Stat(filepath.Join(n.Config.DataDir, "blobs", "objects", digest[7:9], digest[7:]))
			c.must(err)
		}
	}
	c.expect(deploy+":1", "nothing has changed", "shop/web:1")
	dir := t.TempDir()
	c.must(os.WriteFile(filepath.Join(dir, "covey.yaml"), []byte("name: web\napp: shop\nimage: "+c.repo+":2\n"), 0o600))
	c.expect("deploy --no-check "+dir, "runtime lambda, because the image has lambda-entrypoint.sh", "web:1@sha256:", "already in the cluster", "shop/web:2")
	served(second[1])
	c.expect("function update shop/web --memory 512MiB --no-check", "shop/web:3")
	c.expect("function show shop/web", c.repo+":2@sha256:", second[1])
	c.expect("function sbom shop/web", "pkg:pypi/base@1", "pkg:pypi/new@1")
	c.expect("function download shop/web -", "is a container image")
	c.expect(deploy+":1 --set job=true", "runtime exec, because a job")
	c.expect(deploy+":1 --runtime python", "use http, lambda or exec")

	admin := c.Client(c.Nodes[0])
	defer admin.Close()
	var backup bytes.Buffer
	_, err := admin.Backup(ctx, &backup)
	if c.must(err); !strings.Contains(backup.String(), "Name: old\n") {
		t.Error("the backup lacks a layer")
	}
	testenv.Poll(t, func() error {
		apps, err := admin.Apps(ctx)
		if !slices.ContainsFunc(apps, func(a wire.App) bool { return a.Storage != nil && a.Storage.CodeBytes/(10240+4096) == 3 }) {
			return cmp.Or(err, errors.New("the quota does not count each of the three layers once, with its file"))
		}
		return nil
	})
	c.checkOtherApp(admin, second)

	referenced := func(digests iter.Seq[string]) bool { return slices.Contains(slices.Collect(digests), first[1]) }
	if view := c.Nodes[0].Cluster().View(); !referenced(view.Digests()) || referenced(view.DigestsWithoutLayers()) {
		t.Error("a layer must be referenced, but not kept on every node")
	}
	c.must(admin.DeleteFunction(ctx, "shop", "web"))
	testenv.Until(t, "the layer is unreferenced", func() bool { return !referenced(c.Nodes[0].Cluster().View().Digests()) })
}

// checkOtherApp tries to use the layers of shop/web with the token of another app.
func (c *imageCluster) checkOtherApp(admin *client.Client, layers []string) {
	t, ctx := c.t, c.t.Context()
	f, err := admin.Function(ctx, "shop", "web")
	c.must(err)
	token, err := admin.CreateToken(ctx, wire.TokenRequest{Description: "test", App: "other", Scopes: []string{"deploy"}})
	c.must(err)
	cfg := client.DefaultConfig()
	cfg.Addresses, cfg.Token = []string{c.Nodes[0].APIAddr().String()}, token.Secret
	other, err := client.New(cfg)
	c.must(err)
	defer other.Close()
	content := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("{}")), nil }
	own, err := other.Upload(ctx, content, 2)
	c.must(err)
	refused := func(err error, text string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want an error with %q", err, text)
		}
	}
	_, err = other.UploadFor(ctx, "other", wire.Blob{Digest: layers[0], Size: 2}, content)
	refused(err, "the content has the digest "+own.Digest)
	if missing, err := other.MissingCode(ctx, "other", layers); !slices.Equal(missing, layers) {
		t.Errorf("another app lacks only %v: %v", missing, err)
	}
	_, err = other.MissingCode(ctx, "shop", layers)
	refused(err, string(wire.CodeDenied))
	f.Current.Spec.Artifacts[0].Digest = own.Digest
	_, err = other.Deploy(ctx, "other", "web", wire.DeployRequest{FunctionSpec: f.Current.Spec, NoCheck: true})
	refused(err, "has not uploaded")
}
