package pull

import (
	"maps"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// WriteLayout makes dir an OCI layout with one image. Its only layer for each architecture of Linux is a gzipped tarball
// as it is, which so keeps its digest.
func WriteLayout(dir, name string, tarballs map[string]string, env ...string) error {
	images, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	for _, arch := range slices.Sorted(maps.Keys(tarballs)) {
		layer, err := tarball.LayerFromFile(tarballs[arch])
		if err != nil {
			return err
		}
		config := &v1.ConfigFile{OS: "linux", Architecture: arch, Config: v1.Config{Env: env}, RootFS: v1.RootFS{Type: "layers"}}
		image, err := mutate.ConfigFile(empty.Image, config)
		if err == nil {
			image, err = mutate.AppendLayers(image, layer)
		}
		if err == nil {
			err = images.AppendImage(image, layout.WithPlatform(*config.Platform()), layout.WithAnnotations(map[string]string{"io.containerd.image.name": name}))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
