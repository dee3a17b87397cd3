package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestImagesAreValidated(t *testing.T) {
	t.Parallel()
	type config = clusterpb.VersionConfig
	for want, change := range map[string]func(*config, *clusterpb.Image){
		"":                      func(*config, *clusterpb.Image) {},
		"needs http, lambda or": func(c *config, _ *clusterpb.Image) { c.Runtime = "python" },
		`runtime is "image"`:    func(c *config, _ *clusterpb.Image) { c.Runtime, c.Artifacts[0].Image = ImageRuntime, nil },
		"all artifacts are": func(c *config, _ *clusterpb.Image) {
			c.Artifacts = append(c.Artifacts, &clusterpb.Artifact{Digest: digest("zip")})
		},
		"needs the os linux":      func(c *config, _ *clusterpb.Image) { c.Artifacts[0].Arch = "" },
		"configuration has":       func(c *config, _ *clusterpb.Image) { c.Artifacts[0].Size = MaxImageConfigBytes + 1 },
		"layers is 0":             func(_ *config, i *clusterpb.Image) { i.Layers = nil },
		"layers is 128":           func(_ *config, i *clusterpb.Image) { i.Layers = append(i.Layers, i.Layers[0]) },
		"the digest of layers[5]": func(_ *config, i *clusterpb.Image) { i.Layers[5] = &clusterpb.Blob{Digest: "../x"} },
	} {
		image := &clusterpb.Image{Layers: slices.Repeat([]*clusterpb.Blob{{Digest: digest("layer")}}, MaxLayers)}
		cfg := &config{Runtime: "http", Artifacts: []*clusterpb.Artifact{{Os: "linux", Arch: "amd64", Digest: digest("config"), Image: image}}}
		change(cfg, image)
		if err := validate(WithDefaults(cfg)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
