package pull

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/covey-dev/covey/internal/archive"
)

// maxEntries limits the files in an archive.
const maxEntries = 100_000

var (
	localPrefix = regexp.MustCompile(`^(docker-archive|oci-archive|oci):`)
	localName   = regexp.MustCompile(`^[./]|\.(tar|tgz|tar\.gz|tar\.zst)$`)
	errNotImage = errors.New("it is neither an OCI layout nor an archive from docker save; docker export and plain tar files lack the configuration")
)

// localPath splits PATH[:TAG], unless ref is a reference in a registry.
func localPath(ref, dir string) (file, tag string, ok bool) {
	ok = localPrefix.MatchString(ref)
	ref = localPrefix.ReplaceAllString(ref, "")
	resolve := func(name string) string {
		if filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(dir, name)
	}
	name := ref
	if _, err := os.Stat(resolve(ref)); err != nil {
		name, tag, _ = strings.Cut(ref, ":")
	}
	_, err := os.Stat(filepath.Join(resolve(name), "oci-layout"))
	looksLocal := ok || err == nil || localName.MatchString(name)
	return resolve(name), tag, looksLocal && !strings.HasPrefix(ref, "docker://")
}

// local reads from a directory or a tar archive.
type local struct {
	dir     string   // empty for an archive
	file    *os.File // the archive, decompressed
	entries map[string]*io.SectionReader
	// paths has the files that are not named after their digests.
	paths map[string]string
	// made has the manifests that are not blobs.
	made map[string][]byte
}

// openLocal finds the image with the tag, or the only image, and returns a name for it.
func openLocal(ctx context.Context, file, tag, scratch string) (_ source, name string, root v1.Descriptor, err error) {
	l := &local{paths: map[string]string{}, made: map[string][]byte{}}
	info, err := os.Stat(file)
	if err == nil && info.IsDir() {
		l.dir = file
	} else if err == nil {
		err = l.index(ctx, file, scratch)
	}
	if err == nil {
		if name, root, err = l.layout(tag); errors.Is(err, errNotImage) {
			name, root, err = l.saved(tag)
		}
	}
	if err != nil {
		l.Close()
		return nil, "", root, err
	}
	if !strings.ContainsAny(name, ":/") { // only a tag
		name = strings.TrimSuffix(filepath.Base(file)+":"+name, ":")
	}
	return l, name, root, nil
}

// index notes where the archive's files are.
func (l *local) index(ctx context.Context, file, scratch string) (err error) {
	if l.file, err = os.Open(file); err != nil {
		return err
	}
	if compressed(io.NewSectionReader(l.file, 0, 4)) {
		if err := l.decompress(ctx, scratch); err != nil {
			return fmt.Errorf("decompress: %w", err)
		}
	}
	l.entries = map[string]*io.SectionReader{}
	links := map[string]string{} // docker save links a repeated layer to its first copy
	for r, n := tar.NewReader(l.file), 0; ; n++ {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil && n == 0 || n == maxEntries {
			return errNotImage
		} else if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		switch name := path.Clean(h.Name); h.Typeflag {
		case tar.TypeSymlink:
			links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			links[name] = path.Clean(h.Linkname)
		case tar.TypeReg:
			offset, err := l.file.Seek(0, io.SeekCurrent)
			if err != nil {
				return err
			}
			l.entries[name] = io.NewSectionReader(l.file, offset, h.Size)
		}
	}
	for name, target := range links {
		l.entries[name] = l.entries[target]
	}
	return nil
}

func compressed(r io.Reader) bool {
	head := make([]byte, 4)
	_, _ = io.ReadFull(r, head) // a shorter file is not compressed
	return archive.Compressed(head)
}

// decompress replaces l.file with a plain copy, because layers are read in any order.
func (l *local) decompress(ctx context.Context, scratch string) error {
	packed := l.file
	defer packed.Close()
	defer context.AfterFunc(ctx, func() { _ = packed.Close() })()
	r, err := archive.Decompress(packed)
	if err != nil {
		return err
	}
	defer r.Close()
	if l.file, err = os.CreateTemp(scratch, "image-*"); err != nil {
		return err
	}
	if _, err := io.Copy(l.file, r); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	_, err = l.file.Seek(0, io.SeekStart)
	return err
}

func (l *local) open(name string) (io.ReadCloser, error) {
	if l.dir != "" {
		return os.DirFS(l.dir).Open(path.Clean(name))
	}
	if e := l.entries[path.Clean(name)]; e != nil {
		return io.NopCloser(io.NewSectionReader(e, 0, e.Size())), nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// parse reads a table of contents, and returns errNotImage if there is none.
func (l *local) parse(name string, into any) error {
	text, err := readSmall(l.open(name))
	if errors.Is(err, fs.ErrNotExist) {
		return errNotImage
	}
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	return nil
}

// choose returns the name that matches tag, or the only name if tag is empty.
func choose(names []string, tag string) (string, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	matches := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		tagged := name == tag || strings.HasSuffix(name, ":"+tag) || strings.HasSuffix(name, "/"+tag)
		return tag != "" && !tagged
	})
	if len(matches) != 1 {
		return "", fmt.Errorf("it has the images %.500q; choose one with PATH:TAG", names)
	}
	return matches[0], nil
}

// layout reads the index of an OCI layout, which Docker also writes since version 25.
func (l *local) layout(tag string) (name string, root v1.Descriptor, err error) {
	var index v1.IndexManifest
	if err := l.parse("index.json", &index); err != nil {
		return "", root, err
	}
	named := map[string][]v1.Descriptor{}
	var names []string
	for _, d := range index.Manifests {
		if d.Annotations["io.containerd.manifest.subject"] != "" { // a signature or an attestation
			continue
		}
		name := cmp.Or(d.Annotations["io.containerd.image.name"], d.Annotations["org.opencontainers.image.ref.name"])
		named[name] = append(named[name], d)
		names = append(names, name)
	}
	if name, err = choose(names, tag); err != nil {
		return "", root, err
	}
	index.Manifests = named[name]
	if len(index.Manifests) == 1 {
		return name, index.Manifests[0], nil
	}
	return name, l.keep(index), nil
}

// saved makes a manifest for an image in the older format of docker save.
func (l *local) saved(tag string) (name string, root v1.Descriptor, err error) {
	var images tarball.Manifest
	if err := l.parse("manifest.json", &images); err != nil {
		return "", root, err
	}
	named := map[string]tarball.Descriptor{}
	var names []string
	for _, image := range images {
		tags := image.RepoTags
		if len(tags) == 0 {
			tags = []string{path.Base(image.Config)}
		}
		for i, name := range tags {
			named[name] = image
			if i == 0 || tag != "" {
				names = append(names, name)
			}
		}
	}
	if name, err = choose(names, tag); err != nil {
		return "", root, err
	}
	image := named[name]
	m := v1.Manifest{SchemaVersion: 2}
	var config v1.ConfigFile
	if err := l.parse(image.Config, &config); err != nil {
		return "", root, err
	} else if len(config.RootFS.DiffIDs) != len(image.Layers) {
		return "", root, errors.New("its manifest and its configuration list different numbers of layers")
	}
	if m.Config, err = l.describe(image.Config, types.OCIConfigJSON, v1.Hash{}); err != nil {
		return "", root, err
	}
	for i, file := range image.Layers {
		layer, err := l.describe(file, types.OCIUncompressedLayer, config.RootFS.DiffIDs[i])
		if err != nil {
			return "", root, err
		}
		m.Layers = append(m.Layers, layer)
	}
	if len(image.RepoTags) == 0 {
		name = ""
	}
	return name, l.keep(m), nil
}

// describe hashes a file. Unless it is compressed, it must match a non-zero digest.
func (l *local) describe(file string, kind types.MediaType, plain v1.Hash) (d v1.Descriptor, err error) {
	r, err := l.open(file)
	if err != nil {
		return d, err
	}
	defer r.Close()
	var head bytes.Buffer
	packed := compressed(io.TeeReader(r, &head))
	if d.Digest, d.Size, err = v1.SHA256(io.MultiReader(&head, r)); err != nil {
		return d, fmt.Errorf("read %s: %w", file, err)
	} else if !packed && plain != (v1.Hash{}) && d.Digest != plain {
		return d, fmt.Errorf("%s is damaged: it has the digest %s instead of %s", file, d.Digest, plain)
	}
	d.MediaType = kind
	l.paths[d.Digest.String()] = file
	return d, nil
}

// keep makes a manifest or an index available by its digest.
func (l *local) keep(manifest any) v1.Descriptor {
	text, _ := json.Marshal(manifest) // it came from JSON
	digest := digestOf(text)
	l.made[digest.String()] = text
	return v1.Descriptor{Digest: digest}
}

// Blob implements source.
func (l *local) Blob(_ context.Context, digest string) (io.ReadCloser, error) {
	return l.open(cmp.Or(l.paths[digest], "blobs/"+strings.Replace(digest, ":", "/", 1)))
}

func (l *local) manifest(ctx context.Context, digest string) (io.ReadCloser, error) {
	if text, ok := l.made[digest]; ok {
		return io.NopCloser(bytes.NewReader(text)), nil
	}
	return l.Blob(ctx, digest)
}

// Close implements source.
func (l *local) Close() {
	if l.file != nil {
		_ = l.file.Close() // read-only
	}
}
