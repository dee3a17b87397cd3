package sbom

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	iradix "github.com/hashicorp/go-immutable-radix"

	"github.com/covey-dev/covey/internal/archive"
)

const (
	// maxImageInflated replaces maxInflated for an image. Parsed files count twice.
	maxImageInflated = 16 << 30
	// maxImagePackages limits the packages of all layers, including copies and deleted ones.
	maxImagePackages = 5 * maxPackages
	// maxImagePath limits the path of a file that has packages.
	maxImagePath = 1024

	whiteout       = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

// ReadImage is like Read for a container image. It streams the layers, lowest first, and
// lists only the packages that remain in the final tree. It does not list the packages of
// the operating system.
func ReadImage(ctx context.Context, layers []string, open func(digest string) (io.ReadCloser, error), scratch string) (*Inventory, error) {
	t := &tree{reader: newReader(ctx, scratch, maxImageInflated), files: iradix.New().Txn()}
	var err error
	for i := 0; i < len(layers) && err == nil; i++ {
		var layer io.ReadCloser
		if layer, err = open(layers[i]); err != nil {
			return nil, err
		}
		if err = t.apply(layer); err != nil {
			err = fmt.Errorf("layer %d: %w", i+1, err)
		}
		_ = layer.Close() // read-only
	}
	clear(t.found)
	var packages []Package
	t.files.Root().Walk(func(_ []byte, some any) bool {
		packages = append(packages, some.([]Package)...)
		return false
	})
	inv, err := t.inventory(err)
	if err == nil {
		inv.Add(packages)
	}
	return inv, err
}

// tree holds those files of an image that contain packages.
type tree struct {
	*reader
	// files holds a []Package under each path and a slash, so that one prefix covers a whole directory.
	files *iradix.Txn
	count int
}

// apply adds a layer. Whiteouts affect only lower layers wherever they are in the archive, so
// it keeps the layer's own files apart until the end.
func (t *tree) apply(layer io.Reader) error {
	plain, err := archive.Decompress(layer)
	if err != nil {
		return err
	}
	defer plain.Close()
	own := map[string][]Package{}
	defer func() {
		for name, packages := range own {
			t.files.Insert([]byte(name+"/"), packages)
		}
	}()
	for entries := tar.NewReader(meter{t.reader, plain}); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		name := path.Clean("/" + h.Name)
		dir, base := path.Split(name)
		delete(own, name)
		switch {
		case base == opaqueWhiteout:
			t.files.DeletePrefix([]byte(dir))
		case strings.HasPrefix(base, whiteout):
			t.files.DeletePrefix([]byte(dir + base[len(whiteout):] + "/"))
		case h.Typeflag == tar.TypeDir:
			t.files.Delete([]byte(name + "/"))
		case h.Typeflag != tar.TypeXGlobalHeader:
			packages, err := t.packages(h, name, entries, own)
			if err != nil {
				return err
			}
			t.files.DeletePrefix([]byte(name + "/"))
			if len(packages) > 0 {
				own[name] = packages
			}
		}
	}
}

// packages returns the packages in one file of a layer.
func (t *tree) packages(h *tar.Header, name string, content io.Reader, own map[string][]Package) (packages []Package, err error) {
	switch h.Typeflag {
	case tar.TypeLink: // pnpm and uv link to their caches
		target := path.Clean("/" + h.Linkname)
		packages = own[target]
		if packages == nil {
			lower, _ := t.files.Get([]byte(target + "/"))
			packages, _ = lower.([]Package)
		}
		packages = slices.Clone(packages)
		if len(packages) == 0 && t.parser(name, 0, 1) != nil && t.skipped == nil {
			t.skipped = fmt.Errorf("%s is a hard link to a file that was not read", name)
		}
		for i := range packages {
			packages[i].Path = clip(name + strings.TrimPrefix(packages[i].Path, target))
		}
	case tar.TypeReg:
		t.found = map[Package]string{}
		open := func() (io.ReadCloser, error) { return io.NopCloser(content), nil }
		err = t.file(open, name, t.parser(name, uint64(h.Size), 1))
		for p, at := range t.found {
			p.Path = at
			packages = append(packages, p)
		}
	}
	t.count += len(packages)
	if t.count > maxImagePackages || len(packages) > 0 && len(name) > maxImagePath {
		return nil, fmt.Errorf("%w: it has too many packages, or too long a path", errLimit)
	}
	return packages, err
}
