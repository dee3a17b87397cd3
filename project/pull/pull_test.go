package pull

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	fake "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// imageFor returns an image whose layers are the given texts.
func imageFor(platform, entrypoint string, kind types.MediaType, layers ...string) v1.Image {
	p := must(v1.ParsePlatform(platform))
	image := must(mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: p.OS, Architecture: p.Architecture, Variant: p.Variant, Config: v1.Config{Entrypoint: []string{entrypoint}},
	}))
	for _, text := range layers {
		image = must(mutate.AppendLayers(image, static.NewLayer([]byte(text), kind)))
	}
	return image
}

func plain(platform string, layers ...string) v1.Image {
	return imageFor(platform, "/server", types.OCIUncompressedLayer, layers...)
}

func indexOf(platforms ...string) (index v1.ImageIndex) {
	index = empty.Index
	for _, p := range platforms {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: plain(p, "base", p), Descriptor: v1.Descriptor{Platform: must(v1.ParsePlatform(p))}})
	}
	return index
}

// read returns an image's platforms with the content of their layers, or the error.
func read(t *testing.T, ref string, opts Options) string {
	t.Helper()
	opts.Platforms, opts.Scratch = []string{"linux/amd64", "linux/arm64"}, t.TempDir()
	image, err := Open(t.Context(), ref, opts)
	if err != nil {
		return err.Error()
	}
	defer image.Close()
	text := image.Artifacts[0].Image.Reference + " " + image.Lambda
	for _, a := range image.Artifacts {
		text += ";" + a.Arch
		for _, l := range a.Image.Layers {
			content := must(readSmall(image.Blob(t.Context(), l.Digest)))
			if digestOf(content).String() != l.Digest || uint64(len(content)) != l.Size {
				t.Errorf("%s: layer %v has the content %q", ref, l, content)
			}
			text += " " + string(content)
		}
	}
	return text + "."
}

func expect(t *testing.T, ref string, opts Options, want string) {
	t.Helper()
	if got := read(t, ref, opts); !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q", ref, got, want)
	}
}

// isolate hides the user's credentials, and returns the path of Docker's configuration.
func isolate(t *testing.T) string {
	dir := t.TempDir()
	for _, variable := range []string{"HOME", "DOCKER_CONFIG", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "REGISTRY_AUTH_FILE"} {
		t.Setenv(variable, dir)
	}
	check(os.WriteFile(filepath.Join(dir, "config.json"), []byte("{}"), 0o600))
	return filepath.Join(dir, "config.json")
}

func newRegistry() http.Handler { return fake.New(fake.Logger(log.New(io.Discard, "", 0))) }

func TestRegistry(t *testing.T) {
	isolate(t)
	server := httptest.NewServer(newRegistry())
	defer server.Close()
	repo := server.Listener.Addr().String() + "/web"
	multi := indexOf("linux/amd64/v3", "linux/amd64", "unknown/unknown", "linux/arm64/v8", "linux/s390x")
	pinned := "@" + must(multi.Digest()).String()
	for _, tc := range []struct {
		tag, want string
		image     remote.Taggable
	}{
		{"multi", repo + ":multi" + pinned + " ;amd64 base linux/amd64;arm64 base linux/arm64/v8.", multi},
		{"lambda", " awslambdaric;arm64 a.", imageFor("linux/arm64", "python -m awslambdaric", types.OCIUncompressedLayer, "a")},
		{"index", "it is for linux/s390x, windows/amd64, but the nodes need linux/amd64,linux/arm64", indexOf("windows/amd64", "linux/s390x", "unknown/unknown")},
		{"single", "it is for linux/s390x, but", plain("linux/s390x", "a")},
		{"full", " a a.", plain("linux/amd64", strings.Fields(strings.Repeat("a ", 127))...)},
		{"deep", "128 layers, and the limit is 127", plain("linux/amd64", strings.Fields(strings.Repeat("a ", 128))...)},
		{"empty", "no layers", plain("linux/amd64")},
		{"foreign", "layer 1 is a foreign layer", imageFor("linux/amd64", "", types.DockerForeignLayer, "a")},
		{"encrypted", "only tar archives", imageFor("linux/amd64", "", types.OCILayer+"+encrypted", "a")},
		{"chart", "not a container image", mutate.ConfigMediaType(plain("linux/amd64", "a"), "application/vnd.cncf.helm.config.v1+json")},
	} {
		check(remote.Push(must(name.ParseReference(repo+":"+tc.tag)), tc.image))
		expect(t, repo+":"+tc.tag, Options{}, tc.want)
	}
	expect(t, "docker://"+repo+pinned, Options{}, repo+pinned+" ;amd64")
	expect(t, repo+":single"+pinned, Options{}, repo+":single"+pinned+" ;amd64")
	expect(t, repo+":other", Options{}, "check the name and the tag")
	expect(t, "Not An Image", Options{}, "want [REGISTRY/]NAME")
}

func TestPrivateRegistry(t *testing.T) {
	config, inner := isolate(t), newRegistry()
	open := httptest.NewServer(inner)
	defer open.Close()
	check(remote.Push(must(name.ParseReference(open.Listener.Addr().String()+"/web")), plain("linux/amd64", "a")))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password == "right" {
			inner.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Www-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	host, trusting := server.Listener.Addr().String(), Options{CAFile: filepath.Join(t.TempDir(), "ca.pem")}
	expect(t, host+"/web", trusting, "not a readable file")
	check(os.WriteFile(trusting.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	login := func(password string) {
		check(os.WriteFile(config, fmt.Appendf(nil, `{"auths":{%q:{"username":"me","password":%q}}}`, host, password), 0o600))
	}
	expect(t, host+"/web", trusting, "no credentials for "+host)
	login("wrong")
	expect(t, host+"/web", trusting, "refused the stored credentials")
	login("right")
	expect(t, host+"/web", trusting, ";amd64 a.")
	expect(t, host+"/web", Options{}, "--registry-ca")
	expect(t, host+"/web", Options{Insecure: true}, ";amd64 a.")

	// Podman's login counts although Docker has a configuration.
	podman := filepath.Join(os.Getenv("XDG_RUNTIME_DIR"), "containers", "auth.json")
	check(os.Mkdir(filepath.Dir(podman), 0o700))
	check(os.Rename(config, podman))
	check(os.WriteFile(config, []byte("{}"), 0o600))
	expect(t, host+"/web", trusting, ";amd64 a.")
}

func TestPlainHTTPIsOnlyForLoopback(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]bool{"localhost": true, "127.0.0.2:5000": true, "[::1]": true, "[::1]:5000": true, "127.0.0.1.example": false} {
		if isLoopback(host) != want {
			t.Errorf("isLoopback(%q) is %v", host, !want)
		}
	}
	if _, err := new(registry).RoundTrip(httptest.NewRequest(http.MethodGet, "http://10.0.0.1/v2/", nil)); !errors.Is(err, errPlainHTTP) {
		t.Errorf("a request to a private network returned %v", err)
	}
}

func TestLayout(t *testing.T) {
	t.Parallel()
	here := Options{Dir: t.TempDir()}
	dir := must(layout.Write(filepath.Join(here.Dir, "web"), empty.Index))
	tag := func(name string) layout.Option {
		return layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": name})
	}
	multi := indexOf("linux/amd64", "linux/arm64")
	check(dir.AppendIndex(multi, tag("one")))
	expect(t, "web", here, "web:one@"+must(multi.Digest()).String()+" ;amd64 base linux/amd64;arm64 base linux/arm64.")

	// Like docker save, leave out a platform that the index lists.
	check(dir.RemoveBlob(must(multi.IndexManifest()).Manifests[1].Digest))
	second := plain("linux/amd64", "b")
	check(dir.AppendImage(second, tag("two")))
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	w := tar.NewWriter(zipped)
	check(errors.Join(w.AddFS(os.DirFS(string(dir))), w.Close(), zipped.Close(), os.WriteFile(string(dir)+".tgz", packed.Bytes(), 0o600)))
	for _, ref := range []string{"web", "oci:./web", "web.tgz", string(dir)} {
		expect(t, ref, here, `["one" "two"]; choose one`)
		expect(t, ref+":one", here, " ;amd64 base linux/amd64.")
		expect(t, ref+":two", here, " ;amd64 b.")
	}
	check(os.WriteFile(filepath.Join(string(dir), "blobs", "sha256", must(second.ConfigName()).Hex), []byte("{}"), 0o600))
	expect(t, "web:two", here, "is damaged")
	expect(t, "./", here, "neither an OCI layout nor")
	expect(t, "other.tar", here, "no such file")
}

func TestOldDockerArchive(t *testing.T) {
	t.Parallel()
	here, image := Options{Dir: t.TempDir()}, plain("linux/amd64", "a", "b", "a")
	for second, want := range map[string]string{"b": " ;amd64 a b a.", "x": "2/layer.tar is damaged"} {
		var out bytes.Buffer
		w := tar.NewWriter(&out)
		check(w.WriteHeader(&tar.Header{Name: "3/layer.tar", Typeflag: tar.TypeSymlink, Linkname: "../1/layer.tar"}))
		list := tarball.Manifest{{Config: "c.json", RepoTags: []string{"web:1", "web:latest"}, Layers: []string{"1/layer.tar", "2/layer.tar", "3/layer.tar"}}}
		for name, content := range map[string][]byte{
			"1/layer.tar": []byte("a"), "2/layer.tar": []byte(second), "c.json": must(image.RawConfigFile()), "manifest.json": must(json.Marshal(list)),
		} {
			check(w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))}))
			must(w.Write(content))
		}
		check(errors.Join(w.Close(), os.WriteFile(filepath.Join(here.Dir, "web.tar"), out.Bytes(), 0o600)))
		expect(t, "web.tar", here, want)
		expect(t, "docker-archive:web.tar:web:latest", here, want)
	}
}
