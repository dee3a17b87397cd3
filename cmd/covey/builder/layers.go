package builder

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cmd/covey/manifest"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/language"
)

// layerDir is the directory of a package that nodes mount at /opt.
const layerDir = "opt/"

// addLayers opens the manifest's layers until t is closed.
func (s *Source) addLayers(ctx context.Context, t *target, opts Options) error {
	t.layers = map[string]*zip.File{}
	for i, name := range s.Manifest.Layers {
		if strings.HasPrefix(name, "arn:") {
			return inputf("layer %s: download it (`aws lambda get-layer-version-by-arn`) and give the zip's path", name)
		}
		file := resolve(s.Dir, name)
		if exists(file + "/.") {
			dir := file
			file = filepath.Join(opts.Dir, fmt.Sprintf("layer-%d.zip", i))
			if err := packLayer(ctx, file, dir, opts); err != nil {
				return fmt.Errorf("layer %s: %w", name, err)
			}
		}
		zr, err := zip.OpenReader(file)
		if err != nil {
			return inputf("layer %s: %w", name, err)
		}
		closeOthers := t.close
		t.close = func() { closeOthers(); _ = zr.Close() } // read-only
		for _, f := range zr.File {
			if !filepath.IsLocal(f.Name) {
				return inputf("layer %s: %q is outside the layer", name, f.Name)
			} else if !f.Mode().IsDir() {
				if dir, extension := path.Split(path.Clean(f.Name)); dir == "extensions/" {
					fmt.Fprintf(opts.Output, "warning: the extension %q of layer %s will not run, because Covey has no Lambda extensions\n", extension, name)
				}
				f.Name = layerDir + path.Clean(f.Name)
				t.layers[f.Name] = f
			}
		}
	}
	return nil
}

// packLayer packs a directory. Like `sam build`, it puts the dependencies that the directory
// declares where the languages look for them.
func packLayer(ctx context.Context, out, dir string, opts Options) error {
	s := &Source{Path: dir, Dir: dir, Manifest: new(manifest.Manifest)}
	t, err := s.target(opts.Dir)
	if err != nil {
		return err
	}
	defer t.close()
	var deps []dependencies
	for _, d := range []dependencies{
		{language.Python, dir, "python/"},
		{language.NodeJS, dir, "nodejs/node_modules/"},
		{language.NodeJS, filepath.Join(dir, "nodejs"), "nodejs/node_modules/"},
	} {
		if !exists(filepath.Join(dir, "nodejs/node_modules")) || d.language == language.Python {
			deps = append(deps, d)
		}
	}
	if t.packErr != nil {
		return t.packErr
	}
	_, err = t.pack(ctx, &Artifact{Path: out, Dependencies: out}, deps, opts.targets("")[0], opts)
	return err
}

// nodePackage matches the files of an npm package in the code or its layers.
var nodePackage = regexp.MustCompile(`^(opt/nodejs/(?:node\d+/)?)?node_modules/((?:@[^/]+/)?[^/.@][^/]*)(?:/|$)`)

// packLayers adds the layers' files. It links their npm packages into the code's
// node_modules, because ES modules ignore NODE_PATH.
func (t *target) packLayers(w *archive.Writer) error {
	if len(t.layers) == 0 {
		return nil
	}
	linked := map[string]bool{}
	for name := range w.Names() {
		if m := nodePackage.FindStringSubmatch(name); m != nil && m[1] == "" {
			linked[m[2]] = true
		}
	}
	var files []*zip.File
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(t.layers)) {
		files = append(files, t.layers[name])
		if m := nodePackage.FindStringSubmatch(name); m != nil && m[1] != "" && !linked[m[2]] {
			linked[m[2]] = true
			link := strings.Repeat("../", 1+strings.Count(m[2], "/")) + m[1] + "node_modules/" + m[2]
			errs = append(errs, w.Add(nil, []archive.File{{Name: "node_modules/" + m[2], Link: link}}))
		}
	}
	return errors.Join(append(errs, w.Copy(files))...)
}
