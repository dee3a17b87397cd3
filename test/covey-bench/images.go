package main

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// images runs one static web server from a zip and from an image of four layers, and compares
// their cold starts and warm calls.
func (b *bench) images(ctx context.Context) error {
	here := b.cluster.members[0]
	if err := b.largeImage(ctx, here); err != nil { // first, while the node's heap is small
		return err
	}
	zip, err := b.pack(subject{runtime: "http", file: "server", code: file(os.Args[0])})
	if err != nil {
		return err
	}
	zips := names("zip", b.plan.colds+1)
	images := names("image", b.plan.colds+1)
	spec := wire.FunctionSpec{Runtime: "http", Command: "server hello $PORT", MemoryBytes: 64 << 20}
	if err := b.cluster.deployAll(ctx, zips, zip, spec); err != nil {
		return err
	}
	if _, err := b.deployImage(ctx, images[0], 0, "1", "2", "3"); err != nil {
		return err
	}
	node, err := b.cluster.clientOf(here)
	if err != nil {
		return err
	}
	defer node.Close()
	versions, err := node.Versions(ctx, "default", images[0])
	if err != nil {
		return err
	}
	spec.Command = "/server hello $PORT"
	spec.Artifacts = versions[0].Spec.Artifacts
	for _, name := range images {
		if _, err := node.Deploy(ctx, "default", name, wire.DeployRequest{FunctionSpec: spec, NoCheck: true}); err != nil {
			return err
		}
	}
	samples, err := measureColds(ctx, []*client.Client{node}, images, func() (float64, error) {
		defer func() { zips = zips[1:] }()
		first, again, err := coldStart(ctx, node, zips[0])
		return first - again, err
	})
	if err != nil {
		return err
	}
	b.report.add(samples[0].rows("cold_start_zip", "cold_start_image", "the same web server from a zip")...)
	fromZip := names("zip", 1)[0]
	if err := errors.Join(b.routeTo(ctx, fromZip), b.routeTo(ctx, images[0])); err != nil {
		return err
	}
	cpu := func() time.Duration { return treeCPU(here.pid()) }
	return b.compare(ctx, []target{
		{name: "web_zip", run: b.http(here.api, "/app/default/"+fromZip), cpu: cpu},
		{name: "web_image", run: b.http(here.api, "/app/default/"+images[0]), cpu: cpu},
	}, 64, 100)
}

// largeImage deploys a large image, and then one with another top layer.
func (b *bench) largeImage(ctx context.Context, here *member) error {
	_, before := memory(here.pid())
	deployed := make(chan error, 1)
	go func() { // ends with the deploy
		_, err := b.deployImage(ctx, "large", b.plan.imageBytes, "old")
		deployed <- err
	}()
	for peak := before; ; {
		select {
		case <-time.After(20 * time.Millisecond):
			_, now := memory(here.pid())
			peak = max(peak, now)
		case err := <-deployed:
			if err != nil {
				return err
			}
			progress, err := b.deployImage(ctx, "large", b.plan.imageBytes, "new")
			b.report.add(
				row{Name: "image_node_growth", Bytes: int(b.plan.imageBytes), Unit: "MiB", Value: (peak - before) / 1024, note: "peak RSS of the node that stores, unpacks and starts it"},
				row{Name: "image_layers_sent_again", Unit: "of 3", Value: float64(strings.Count(progress, ": uploaded")), note: "after a change of the top layer"},
			)
			return err
		}
	}
}

// deployImage deploys this program with a layer of random bytes and one small layer for each
// word. It returns the command's output.
func (b *bench) deployImage(ctx context.Context, name string, padding int64, words ...string) (string, error) {
	program, err := os.ReadFile(os.Args[0])
	if err != nil {
		return "", err
	}
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}})
	add := func(file string, size int64, content io.Reader) {
		path := filepath.Join(b.dir, file+".tar.gz")
		if _, missing := os.Stat(path); missing != nil && err == nil {
			err = writeLayer(path, file, size, content)
		}
		var layer v1.Layer
		if err == nil {
			layer, err = tarball.LayerFromFile(path)
		}
		if err == nil {
			img, err = mutate.AppendLayers(img, layer)
		}
	}
	add("server", int64(len(program)), strings.NewReader(string(program)))
	if padding > 0 {
		add("padding", padding, rand.Reader)
	}
	for _, word := range words {
		add(word, int64(len(word)), strings.NewReader(word))
	}
	if err != nil {
		return "", err
	}
	dir, err := layout.Write(filepath.Join(b.dir, name), empty.Index)
	if err := errors.Join(err, dir.AppendImage(img)); err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, b.covey, "deploy", name, "--image", string(dir), "--command", "/server hello $PORT",
		"--data-dir", b.cluster.members[0].dir).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("deploy an image: %w: %s", err, out)
	}
	return string(out), nil
}

// writeLayer writes a layer that holds one executable file.
func writeLayer(path, name string, size int64, content io.Reader) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	zipper, _ := gzip.NewWriterLevel(f, gzip.NoCompression) // the level is valid
	w := tar.NewWriter(zipper)
	if err = w.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o755}); err == nil {
		_, err = io.CopyN(w, content, size)
	}
	return errors.Join(err, w.Close(), zipper.Close(), f.Close())
}
