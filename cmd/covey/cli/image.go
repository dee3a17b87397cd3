package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/build/manifest"
	"github.com/covey-dev/covey/node/build/pull"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// registryFlags adds the flags for reaching a registry.
func registryFlags(cmd *cobra.Command, opts *pull.Options) {
	cmd.Flags().StringVar(&opts.CAFile, "registry-ca", "", "PEM file with the CA of the image's registry, in addition to the system's and Docker's")
	cmd.Flags().BoolVar(&opts.Insecure, "insecure-registry", false, "pull the image over plain HTTP, or without verifying the registry's certificate")
}

// uploadImage copies the blobs that the app lacks to the cluster.
func uploadImage(ctx context.Context, sess *session, c *client.Client, app string, image *pull.Image) error {
	for _, a := range image.Artifacts {
		blobs := append(slices.Clone(a.Image.Layers), wire.Blob{Digest: a.Digest, Size: a.Size})
		digests := make([]string, len(blobs))
		for i, b := range blobs {
			digests[i] = b.Digest
		}
		missing, err := c.MissingCode(ctx, app, digests)
		if err != nil {
			return fmt.Errorf("look up the image's layers: %w", err)
		}
		for i, b := range blobs {
			what, outcome := fmt.Sprintf("layer %d/%d %.12s", i+1, len(blobs)-1, b.Digest[len("sha256:"):]), "already in the cluster"
			if i == len(blobs)-1 {
				what = "the configuration"
			}
			if slices.Contains(missing, b.Digest) && slices.Index(digests, b.Digest) == i {
				if err := uploadLayer(ctx, sess, c, app, image, b, what); err != nil {
					return fmt.Errorf("copy %s: %w", what, err)
				}
				outcome = "uploaded"
			}
			if i < len(blobs)-1 {
				sess.say("%s (%s): %s", what, size(b.Size), outcome)
			}
		}
	}
	return nil
}

// describeImage completes spec with an image.
func describeImage(sess *session, image *pull.Image, spec *wire.FunctionSpec) {
	for _, a := range image.Artifacts {
		sess.say("image %s for %s/%s", a.Image.Reference, a.OS, a.Arch)
	}
	if len(image.Volumes) > 0 {
		sess.say("warning: the image declares VOLUME %.200q, but Covey has no volumes: each instance has its own files, and loses them when it stops. "+
			"Keep data in tables, buckets or PostgreSQL", strings.Join(image.Volumes, " "))
	}
	spec.Artifacts = image.Artifacts
	if spec.Runtime == "" {
		var why string
		switch {
		case image.Lambda != "":
			spec.Runtime, why = manifest.Lambda, "the image has "+image.Lambda
		case spec.Job:
			spec.Runtime, why = manifest.Exec, "a job runs to completion"
		default:
			spec.Runtime, why = manifest.HTTP, "the image is expected to serve HTTP"
		}
		sess.say("runtime %s, because %s; --runtime overrides that", spec.Runtime, why)
	}
}

// uploadLayer streams one blob to the cluster, which verifies its digest. The client starts
// the blob again if either connection breaks.
func uploadLayer(ctx context.Context, sess *session, c *client.Client, app string, image *pull.Image, layer wire.Blob, what string) error {
	var source *watchedReader
	_, err := c.UploadFor(ctx, app, layer, func() (io.ReadCloser, error) {
		r, err := image.Blob(ctx, layer.Digest)
		if err != nil {
			return nil, err
		}
		source = &watchedReader{ReadCloser: r}
		return withProgress(sess, source, what, int64(layer.Size)), nil
	})
	if _, answered := errors.AsType[*client.Error](err); err != nil && !answered && source != nil && source.err.Load() != nil {
		return fmt.Errorf("read the image: %w; run the command again to resume with this layer", *source.err.Load())
	}
	return err
}

// watchedReader remembers a read error, which the client would blame on the node.
type watchedReader struct {
	io.ReadCloser
	err atomic.Pointer[error]
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err.Store(new(err))
	}
	return n, err
}
