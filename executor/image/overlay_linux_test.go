package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationOverlayShowsTheSameTreeAsUmoci(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "umoci")
	var many []string
	for i := range maxLayers {
		many = append(many, fmt.Sprintf("d/f%d=%[1]d d/.wh.f%d top=%[1]d", i, i/2-1))
	}
	for name, specs := range map[string][]string{
		"whiteouts":                {"a/ a/f a/g b/ b/c/ b/c/f h", "a/.wh.f .wh.b .wh.missing no/.wh.parent", "b/ b/new .wh.h"},
		"whiteout in same layer":   {"a/ a/old b/ b/old f=1", "a/ a/new .wh.a .wh.b b/ b/new f=2 .wh.f"},
		"opaque first":             {"a/ a/f a/b/ a/b/f", "a/ a/.wh..wh..opq a/g a/b/ a/b/g", "a/b/h"},
		"opaque last":              {"a/ a/f a/b/ a/b/f a/c/ a/c/f", "a/ a/g a/b/ a/b/g a/c/.wh.f a/.wh.f a/.wh..wh..opq"},
		"opaque root":              {"a/ a/f g", ".wh..wh..opq a/ a/h", "i"},
		"hard links":               {"d/ d/f=1,640,7,8 d/g=>d/f l->d s=>l", "h=>/l/f,777 i=>h", "d/f=2"},
		"omitted parents":          {"tmp/,1777 home/ home/u/,700,1000,1000", "tmp/f home/u/f x/y/z"},
		"through links":            {"usr/ usr/lib/ usr/lib/old lib->usr/lib abs->/usr/lib", "lib/a abs/b up->../../usr up/c lib/.wh.old new->made/here new/f"},
		"directory over link":      {"usr/ usr/lib/ usr/lib/f lib->usr/lib", "lib/ lib/g"},
		"directory to file to dir": {"a/ a/old b/ b/old", "a=file b=file b/ b/new", "a/ a/new"},
		"duplicates":               {"f=1 g=>f f=2 d/,700 d/f d/,750 l->f l=3 e/ e/f e->d"},
		"modes and owners":         {"d/,2555,1,2 d/f=x,400,65535,3 p|,640,4,5 l->d,777,6,7 ./g /h"},
		"repeated layer":           {"f=1", "f=2 g", "f=1", "f=1"},
		"most layers":              many,
	} {
		for _, privileged := range []bool{true, false} {
			t.Run(fmt.Sprint(name, "/root=", privileged), func(t *testing.T) {
				f := newFixture(t)
				f.privileged = privileged
				config, layers := f.image(specs...)
				must(t, f.compare(config, layers))
			})
		}
	}
}

func TestIntegrationRandomLayersShowTheSameTreeAsUmoci(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "umoci")
	for seed := range uint64(testenv.Size(10, 1000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, f := rand.New(rand.NewPCG(seed, 0)), newFixture(t)
			name := func() string { return string(rune('a' + r.IntN(3))) }
			parent := func() string { return []string{"", name() + "/", name() + "/" + name() + "/"}[r.IntN(3)] }
			var specs []string
			for range 4 {
				// Whiteouts come first, as builders write them.
				spec := parent() + ".wh." + name() + " " + name() + "/" + parent() + []string{opaqueName, ".wh.a"}[r.IntN(2)]
				for range 6 {
					kinds := []string{"/", "/", "=" + name(), "->" + parent() + name(), "->/" + name(), "link=>" + parent() + name()}
					longer := fmt.Sprintf("%s %s%s%s,%o,%d", spec, parent(), name(), kinds[r.IntN(len(kinds))], 0o700+r.IntN(64), r.IntN(3))
					if _, err := f.try(append(specs, longer)...); !errors.Is(err, ErrInvalid) {
						spec = longer
					}
				}
				if _, err := f.try(append(specs, spec)...); !errors.Is(err, ErrInvalid) {
					specs = append(specs, spec)
				}
			}
			if err := f.compare(f.image(specs...)); err != nil {
				t.Fatalf("%q: %v", specs, err)
			}
		})
	}
}

func TestIntegrationDebianShowsTheSameTreeAsUmoci(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "umoci")
	f := newFixture(t)
	f.layout = testenv.Dependency(t, "images")
	type descriptor struct {
		Digest      string
		Annotations map[string]string
	}
	read := func(path string, v any) {
		data, err := os.ReadFile(path)
		must(t, errors.Join(err, json.Unmarshal(data, v)))
	}
	var index struct{ Manifests []descriptor }
	read(filepath.Join(f.layout, "index.json"), &index)
	for _, m := range index.Manifests[:testenv.Size(1, len(index.Manifests))] {
		var manifest struct {
			Config descriptor
			Layers []descriptor
		}
		read(f.blobPath(m.Digest), &manifest)
		var layers []string
		for _, l := range manifest.Layers {
			layers = append(layers, l.Digest)
		}
		must(t, f.compareTag(m.Annotations[refName], manifest.Config.Digest, layers))
	}
}

const refName = "org.opencontainers.image.ref.name"

// compare tags an image of uncompressed layers, and calls compareTag.
func (f *fixture) compare(config string, layers []string) error {
	describe := func(kind, digest string) object {
		info, err := os.Stat(f.blobPath(digest))
		must(f.t, err)
		return object{"mediaType": "application/vnd.oci.image." + kind, "digest": digest, "size": info.Size(), "annotations": object{refName: "test"}}
	}
	var list []object
	for _, l := range layers {
		list = append(list, describe("layer.v1.tar", l))
	}
	manifest := f.putJSON(object{"schemaVersion": 2, "config": describe("config.v1+json", config), "layers": list})
	index := f.putJSON(object{"schemaVersion": 2, "manifests": []object{describe("manifest.v1+json", manifest)}})
	must(f.t, os.Rename(f.blobPath(index), filepath.Join(f.layout, "index.json")))
	must(f.t, os.WriteFile(filepath.Join(f.layout, "oci-layout"), []byte(`{"imageLayoutVersion":"1.0.0"}`), 0o644))
	return f.compareTag("test", config, layers)
}

// compareTag reports how the mounted image differs from the tree that umoci unpacks.
func (f *fixture) compareTag(tag, config string, layers []string) error {
	img, err := f.Acquire(f.t.Context(), "shop", config, layers)
	if err != nil {
		return err
	}
	defer img.Release()
	theirs, ours, empty := filepath.Join(f.t.TempDir(), "rootfs"), f.t.TempDir(), f.t.TempDir()
	umoci := exec.Command("sh", "-c", `umask 022 && exec umoci raw unpack --image "$0" "$1"`, f.layout+":"+tag, theirs)
	if out, err := umoci.CombinedOutput(); err != nil {
		return fmt.Errorf("umoci: %w: %s", err, out)
	}
	options := "lowerdir=" + strings.Join(img.Dirs, ":") + ":" + empty // overlayfs wants at least two
	if !f.privileged {
		options += ",userxattr"
	}
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and its namespace with it
		result <- func() error {
			if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
				return err
			}
			if err := errors.Join(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""), unix.Chdir(f.Dir())); err != nil {
				return err
			}
			if err := unix.Mount("overlay", ours, "overlay", unix.MS_RDONLY, options); err != nil {
				return err
			}
			want, err1 := f.describe(theirs)
			got, err2 := f.describe(ours)
			for name, w := range want {
				// A directory has the current time if it has no entry, or if umoci deleted from it.
				if g, ok := got[name]; ok && w.Mode.IsDir() && w.Time >= f.started.Unix()-1 {
					w.Time = g.Time
					want[name] = w
				}
			}
			if diff := cmp.Diff(want, got); diff != "" || len(got) == 0 {
				return errors.Join(err1, err2, fmt.Errorf("-umoci +ours:\n%s", diff))
			}
			return errors.Join(err1, err2, unix.Unmount(ours, 0))
		}()
	}()
	return errors.Join(<-result, f.compareMerged(theirs, config, layers))
}

// compareMerged reports how the merged image differs from a tree. It keeps no pipes, and only the permissions of directories.
func (f *fixture) compareMerged(tree, config string, layers []string) error {
	img, err := f.AcquireMerged(f.t.Context(), config, layers, func(context.Context, string, *Image) error { return nil })
	if err != nil {
		return err
	}
	defer img.Release()
	want, err1 := f.describe(tree)
	got, err2 := f.describe(f.path(img.Dirs[0]))
	for _, files := range []map[string]file{want, got} {
		for name, entry := range files {
			switch entry.Mode.Type() {
			case fs.ModeDir:
				files[name] = file{Mode: fs.ModeDir | entry.Mode.Perm()}
			case fs.ModeNamedPipe:
				delete(files, name)
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		return fmt.Errorf("-umoci +merged:\n%s", diff)
	}
	return errors.Join(err1, err2)
}

type file struct {
	Mode             fs.FileMode
	UID, GID         uint32
	Time             int64
	Content, Primary string // Primary is the first name of its inode
}

// describe lists a tree, without the details that the store changes on purpose.
func (f *fixture) describe(root string) (map[string]file, error) {
	tree, inodes := map[string]file{}, map[uint64]string{}
	return tree, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil || path == root {
			return err
		}
		name, st := path[len(root):], info.Sys().(*syscall.Stat_t)
		if st.Rdev != 0 && filepath.Base(root) == "rootfs" { // only umoci creates devices
			return nil
		}
		e := file{Mode: info.Mode(), UID: st.Uid, GID: st.Gid, Time: info.ModTime().Unix()}
		switch {
		case e.Mode.IsRegular():
			e.Mode &^= fs.ModeSetuid | fs.ModeSetgid
			var content []byte
			content, err = os.ReadFile(path)
			e.Content = digestOf(content)
		case e.Mode&fs.ModeSymlink != 0:
			e.Content, err = os.Readlink(path)
		}
		if !e.Mode.IsDir() {
			if inodes[st.Ino] == "" {
				inodes[st.Ino] = name
			}
			e.Primary = inodes[st.Ino]
		}
		if !f.privileged {
			e.Mode, e.UID, e.GID = e.Mode|0o700, 0, 0
		}
		tree[name] = e
		return err
	})
}
