// Package pull reads container images from registries, docker save archives and OCI layouts.
//
// It verifies manifests and configurations against their digests, and streams layers as they
// are stored. The cluster verifies each layer that it receives.
package pull

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxManifests limits the indexes and manifests that Open reads for one image.
const maxManifests = 100

// lambdaHint matches the commands and variables of images that speak Lambda's Runtime API.
var lambdaHint = regexp.MustCompile(`lambda-entrypoint\.sh|awslambdaric|aws[-_]lambda[-_]ri[ce]|LAMBDA_TASK_ROOT|LAMBDA_RUNTIME_DIR|/var/(runtime|task)/bootstrap|lambda\.runtime\.api\.client`)

// Options control Open.
type Options struct {
	// Platforms lists the wanted platforms as OS/ARCH. The image must have at least one.
	Platforms []string
	// Dir is the base of a relative path.
	Dir string
	// Scratch is a directory for decompressing an archive. The caller deletes it.
	Scratch string
	// CAFile has PEM certificates to trust in addition to the system's and Docker's.
	CAFile string
	// Insecure allows plain HTTP and any certificate. Loopback addresses may always use HTTP.
	Insecure bool
}

// Image is an opened image. The caller must close it.
type Image struct {
	// Artifacts has one entry for each wanted platform that the image has.
	Artifacts []wire.Artifact
	// Lambda is the part of the configuration that suggests a Lambda image, or empty.
	Lambda string
	// Volumes lists the paths that the configuration declares as VOLUME.
	Volumes []string

	source
}

// source is a registry or a local copy of an image.
type source interface {
	// Blob opens a layer or a configuration.
	Blob(ctx context.Context, digest string) (io.ReadCloser, error)
	manifest(ctx context.Context, digest string) (io.ReadCloser, error)
	Close()
}

// Open reads the manifests and configurations of the image at ref. That is a reference in a
// registry, or PATH or PATH:TAG. The prefixes docker://, docker-archive:, oci: and oci-archive:
// remove any doubt.
func Open(ctx context.Context, ref string, opts Options) (_ *Image, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("image %s: %w", ref, err)
		}
	}()
	s := selection{wanted: opts.Platforms, chosen: map[string]candidate{}, offered: map[string]bool{}}
	var name string
	var root v1.Descriptor
	if path, tag, ok := localPath(ref, opts.Dir); ok {
		s.source, name, root, err = openLocal(ctx, path, tag, opts.Scratch)
	} else {
		s.source, name, root, err = openRegistry(ctx, strings.TrimPrefix(ref, "docker://"), opts)
	}
	if err != nil {
		return nil, err
	}
	if err = s.visit(ctx, root); err == nil && len(s.chosen) == 0 {
		err = fmt.Errorf("it is for %s, but the nodes need %s; build it with --platform %[2]s",
			cmp.Or(strings.Join(slices.Sorted(maps.Keys(s.offered)), ", "), "no platform"), strings.Join(s.wanted, ","))
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	image := &Image{source: s.source}
	for _, platform := range slices.Sorted(maps.Keys(s.chosen)) {
		c := s.chosen[platform]
		c.Image.Reference = name + "@" + root.Digest.String()
		image.Artifacts = append(image.Artifacts, c.Artifact)
		image.Lambda = cmp.Or(image.Lambda, c.lambda)
		image.Volumes = c.volumes
	}
	return image, nil
}

// selection walks an image's indexes and keeps one manifest per wanted platform.
type selection struct {
	source
	wanted  []string
	chosen  map[string]candidate // by OS/ARCH
	offered map[string]bool
	visited int
}

type candidate struct {
	wire.Artifact
	variant, lambda string
	volumes         []string
}

// wants reports whether a platform is wanted and better than the one chosen so far. The oldest
// variant is best, because it runs on every node.
func (s *selection) wants(p *v1.Platform) bool {
	platform := p.OS + "/" + p.Architecture
	if p.OS != "unknown" { // an attestation
		s.offered[platform] = true
	}
	before, ok := s.chosen[platform]
	return slices.Contains(s.wanted, platform) && (!ok || p.Variant < before.variant)
}

func (s *selection) visit(ctx context.Context, d v1.Descriptor) error {
	s.visited++
	if s.visited > maxManifests {
		return fmt.Errorf("it has more than %d manifests", maxManifests)
	}
	var m struct {
		v1.Manifest
		Manifests []v1.Descriptor `json:"manifests"`
	}
	if err := decode(ctx, s.manifest, d.Digest, &m); err != nil {
		return err
	}
	if m.SchemaVersion != 2 {
		return fmt.Errorf("its manifest has the obsolete schema version %d; push it again with a current tool", m.SchemaVersion)
	}
	if m.Manifests == nil {
		return s.add(ctx, &m.Manifest)
	}
	for _, child := range m.Manifests {
		isImage := child.ArtifactType == "" || types.MediaType(child.ArtifactType).IsConfig()
		if !isImage || child.Platform != nil && !s.wants(child.Platform) {
			continue
		}
		// docker save lists all platforms, but includes only those that were pulled.
		if err := s.visit(ctx, child); errors.Is(err, fs.ErrNotExist) && child.Platform != nil {
			delete(s.offered, child.Platform.OS+"/"+child.Platform.Architecture)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// add chooses a manifest if its platform is wanted.
func (s *selection) add(ctx context.Context, m *v1.Manifest) error {
	if !m.Config.MediaType.IsConfig() {
		return fmt.Errorf("it is not a container image, but an artifact of type %.100q", cmp.Or(m.ArtifactType, string(m.Config.MediaType)))
	}
	var config v1.ConfigFile
	if err := decode(ctx, s.Blob, m.Config.Digest, &config); err != nil {
		return err
	}
	if !s.wants(&v1.Platform{OS: config.OS, Architecture: config.Architecture, Variant: config.Variant}) {
		return nil
	}
	if n := len(m.Layers); n == 0 {
		return errors.New("it has no layers, and so no program to run")
	} else if n > state.MaxLayers {
		return fmt.Errorf("it has %d layers, and the limit is %d; merge some steps of its build", n, state.MaxLayers)
	}
	image := new(wire.Image)
	for i, l := range m.Layers {
		switch {
		case !l.MediaType.IsDistributable():
			return fmt.Errorf("layer %d is a foreign layer, which its registry does not store; use another base image", i+1)
		case !l.MediaType.IsLayer():
			return fmt.Errorf("layer %d has the type %.100q; only tar archives, plain or with gzip or zstd, are supported", i+1, l.MediaType)
		case l.Digest.Algorithm != "sha256":
			return fmt.Errorf("layer %d has no sha256 digest", i+1)
		case l.Size <= 0 || l.Size > state.MaxBlobBytes:
			return fmt.Errorf("layer %d has %d bytes, and the limit is %d GiB; split that step of its build", i+1, l.Size, state.MaxBlobBytes>>30)
		}
		image.Layers = append(image.Layers, wire.Blob{Digest: l.Digest.String(), Size: uint64(l.Size)})
	}
	s.chosen[config.OS+"/"+config.Architecture] = candidate{
		Artifact: wire.Artifact{OS: config.OS, Arch: config.Architecture, Digest: m.Config.Digest.String(), Size: uint64(m.Config.Size), Image: image},
		variant:  config.Variant,
		volumes:  slices.Sorted(maps.Keys(config.Config.Volumes)),
		lambda:   lambdaHint.FindString(strings.Join(slices.Concat(config.Config.Entrypoint, config.Config.Cmd, config.Config.Env), " ")),
	}
	return nil
}

// decode verifies and parses a manifest or a configuration.
func decode(ctx context.Context, open func(context.Context, string) (io.ReadCloser, error), want v1.Hash, into any) error {
	text, err := readSmall(open(ctx, want.String()))
	if err != nil {
		return err
	}
	if got := digestOf(text); got != want {
		return fmt.Errorf("%s is damaged: its content has the digest %s", want, got)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("parse %s: %w", want, err)
	}
	return nil
}

// readSmall reads and closes the result of opening a JSON file.
func readSmall(r io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer r.Close()
	text, err := io.ReadAll(io.LimitReader(r, state.MaxImageConfigBytes+1))
	if len(text) > state.MaxImageConfigBytes {
		return nil, fmt.Errorf("a manifest or configuration exceeds %d MiB", state.MaxImageConfigBytes>>20)
	}
	return text, err
}

func digestOf(text []byte) v1.Hash {
	digest, _, _ := v1.SHA256(bytes.NewReader(text)) // reading memory cannot fail
	return digest
}
