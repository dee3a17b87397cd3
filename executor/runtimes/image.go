package runtimes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// ImageSupport is the name that a node advertises among its runtimes if it can run images.
const ImageSupport = "image"

// ForImage returns the name of the processes that run images for a runtime. They have a user
// namespace from their start, so they are prewarmed separately.
func ForImage(runtime string) string { return runtime + "-" + ImageSupport }

// detectImages returns the runtimes for images, after it has tried an overlay on the file
// system that will hold the layers.
func (c *DetectConfig) detectImages(ctx context.Context, found []Runtime) (images []Runtime, _ error) {
	for _, rt := range found {
		if rt.Images {
			rt.webServer = runtimeinfo.Of(rt.Name).WebServer
			rt.Name = ForImage(rt.Name)
			rt.inImage = true
			images = append(images, rt)
		}
	}
	if len(images) == 0 {
		return nil, fmt.Errorf("%w: images need the runtime %s", ErrNotInstalled, runtimeinfo.Either(runtimeinfo.ForImages()))
	}
	dir := filesDir(c.DataDir, ImageSupport)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	err := c.try(ctx, &images[0], &sandbox.Image{Dir: dir, Layers: []string{"."}})
	if _, refused := errors.AsType[*sandbox.SetupError](err); refused {
		err = fmt.Errorf("%w; images need Linux 5.19, user namespaces, overlayfs, and a data directory on ext4, XFS or Btrfs", err)
	}
	return images, err
}

// acquireImage fetches and unpacks the layers that are missing.
func (p *Pool) acquireImage(ctx context.Context, f Function) (*image.Image, error) {
	if !p.Has(ForImage(f.Runtime)) {
		return nil, fmt.Errorf("%w: %q in an image", ErrRuntime, f.Runtime)
	}
	img, err := p.images.Acquire(ctx, f.App, f.Digest, f.Parts)
	if errors.Is(err, image.ErrInvalid) {
		err = fmt.Errorf("%w: %w", ErrCode, err)
	}
	return img, err
}

// takeImage is Take for a container image.
func (p *Pool) takeImage(ctx context.Context, f Function) (*Host, error) {
	begun := time.Now()
	img, err := p.acquireImage(ctx, f)
	if err != nil {
		return nil, err
	}
	h := &Host{Image: img, Fetched: time.Since(begun), release: img.Release}
	root := &sandbox.Image{Dir: p.images.Dir(), Layers: img.Dirs}
	if err := p.spawn(ctx, h, p.warmPools[ForImage(f.Runtime)], sandbox.Spec{Image: root, Mounts: f.Mounts, Memory: f.Memory, Scratch: f.Scratch}, f.Heap); err != nil {
		img.Release()
		return nil, err
	}
	return h, nil
}
