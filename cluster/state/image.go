package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

const (
	// ImageRuntime is listed in Member.Runtimes by the nodes that can run container images.
	// No version has it as its runtime.
	ImageRuntime = "image"
	// MaxLayers limits the layers of an image, as in Docker, and the parts of a package.
	MaxLayers = 127
	// MaxBlobBytes is the most that the blob store takes in one piece, such as a layer or a part.
	MaxBlobBytes = 4 << 30
	// MaxImageConfigBytes limits an image's configuration, which nodes read into memory.
	MaxImageConfigBytes = 4 << 20
)

// IsImage reports whether a version's code is a container image.
func IsImage(cfg *clusterpb.VersionConfig) bool {
	return len(cfg.GetArtifacts()) > 0 && cfg.GetArtifacts()[0].GetImage() != nil
}

// PlacementHash determines which nodes a version prefers. All versions of an image function
// prefer the same nodes, because those already have most of its layers.
func (v *Version) PlacementHash() uint64 {
	if IsImage(v.Config) {
		return VersionKey{App: v.Key.App, Function: v.Key.Function}.Hash()
	}
	return v.Hash
}

// Parts returns an artifact's other blobs: the layers of an image, lowest first, or the parts of a package.
func Parts(a *clusterpb.Artifact) []*clusterpb.Blob {
	if a.GetImage() != nil {
		return a.GetImage().GetLayers()
	}
	return a.GetParts()
}

// PartDigests returns the digests of [Parts].
func PartDigests(a *clusterpb.Artifact) (digests []string) {
	for _, l := range Parts(a) {
		digests = append(digests, l.GetDigest())
	}
	return digests
}

// images validates the artifacts that are container images, and the parts of the others.
func (p *problems) images(cfg *clusterpb.VersionConfig) {
	traits := runtimeinfo.Of(cfg.GetRuntime())
	p.check(cfg.GetRuntime() != ImageRuntime && (!IsImage(cfg) || traits.Images),
		"runtime is %q, but an image needs %s", clip(cfg.GetRuntime()), runtimeinfo.Either(runtimeinfo.ForImages()))
	for i, a := range cfg.GetArtifacts() {
		image := a.GetImage()
		p.check((image != nil) == IsImage(cfg), "artifacts[%d]: either all artifacts are images or none is", i)
		archive := image == nil && traits.Code != runtimeinfo.Binary
		if parts := a.GetParts(); len(parts) > 0 {
			p.check(archive, "artifacts[%d]: only an archive can have parts", i)
			between(p, "the number of the package's parts", uint64(len(parts)), 1, MaxLayers)
			bad := slices.IndexFunc(parts, func(b *clusterpb.Blob) bool { return !isDigest(b.GetDigest()) })
			p.check(bad < 0, "artifacts[%d]: the digest of parts[%d] is not a sha256 in hexadecimal", i, bad)
		}
		if image == nil {
			continue
		}
		p.text("image.reference", image.GetReference())
		p.check(a.GetOs() == "linux" && a.GetArch() != "", "artifacts[%d]: an image needs the os linux and an arch", i)
		p.check(a.GetSize() <= MaxImageConfigBytes, "artifacts[%d]: the image's configuration has %d bytes, at most %d are allowed", i, a.GetSize(), MaxImageConfigBytes)
		between(p, "the number of the image's layers", uint64(len(image.GetLayers())), 1, MaxLayers)
		bad := slices.IndexFunc(image.GetLayers(), func(l *clusterpb.Blob) bool { return !isDigest(l.GetDigest()) })
		p.check(bad < 0, "artifacts[%d]: the digest of layers[%d] is not a sha256 in hexadecimal", i, bad)
	}
}
