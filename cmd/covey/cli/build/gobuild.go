package build

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// build runs the function's build command in its directory.
func (s *Source) build(ctx context.Context, output io.Writer) error {
	command := s.Manifest.Build
	if command == "" {
		return nil
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.Dir, output, output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build %s with %q: %w", s.Path, command, err)
	}
	return nil
}

// programs returns a Go function's binaries: the file itself if it is prebuilt, or else
// one build per platform.
func (t *target) programs(ctx context.Context, opts Options) ([]Artifact, error) {
	switch {
	case t.kind == zipped:
		return nil, inputf("%s: the go runtime needs a Go package or a program, not a zip", t.path)
	case t.kind == single && filepath.Ext(t.path) != ".go":
		if len(opts.Platforms) > 0 {
			return nil, inputf("--platform applies only to source code; %s is already built", t.path)
		}
		a, err := inspect(t.path)
		if err != nil {
			return nil, err
		}
		return []Artifact{a}, nil
	}
	var all []Artifact
	for _, p := range opts.targets("") {
		out := filepath.Join(opts.Dir, p.OS+"-"+p.Arch)
		if err := compile(ctx, t.path, out, p.OS, p.Arch); err != nil {
			return nil, err
		}
		a, err := inspect(out)
		if err != nil {
			return nil, fmt.Errorf("build %s: is it package main? %w", t.path, err)
		}
		all = append(all, a)
	}
	return all, nil
}

// compile builds a Go main package as a static, stripped and reproducible binary, which
// starts quickly and runs on any node.
func compile(ctx context.Context, path, out, goos, goarch string) error {
	dir, pkg := path, "."
	if filepath.Ext(path) == ".go" {
		dir, pkg = filepath.Dir(path), filepath.Base(path)
	}
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags=-s -w", "-o", out, pkg)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+goos, "GOARCH="+goarch)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	err := cmd.Run()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("build %s: Go is not installed; deploy a compiled binary instead: %w", path, err)
	}
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", path, err, strings.TrimSpace(output.String()))
	}
	return nil
}
