package build

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client/wire"
)

// cacheTTL is how long the cache keeps an installation that no deploy uses.
const cacheTTL = 30 * 24 * time.Hour

// installer installs the dependencies that a project declares.
type installer interface {
	// inputs returns everything that affects the result, besides the platform.
	inputs() []string
	// install creates the directory out. It may use out's parent for temporary files.
	install(ctx context.Context, p wire.Platform, out string, output io.Writer) error
}

// Install installs the dependencies that dir declares for a language, manifest.Python or
// manifest.NodeJS, and returns the directory that holds them: the equivalent of
// site-packages or node_modules. It returns "" if there are none. The directory is in the
// user's cache and must not be modified. Progress goes to output.
func Install(ctx context.Context, dir, language string, p wire.Platform, output io.Writer) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	read := readPythonProject
	if language == manifest.NodeJS {
		read = readNodeProject
	}
	project, err := read(dir)
	if project == nil || err != nil {
		return "", err
	}
	label := fmt.Sprintf("%s%s on %s/%s", language, p.Versions[language], p.OS, p.Arch)
	return cached(append(project.inputs(), label), func(out string) error {
		sayf(output, "installing dependencies for %s", label)
		if err := project.install(ctx, p, out, output); err != nil {
			return fmt.Errorf("install dependencies for %s: %w; to deploy packages that you installed yourself, use --no-install", label, err)
		}
		return compress(out)
	})
}

// compress writes dir.zip, whose entries each deploy copies without compressing them again.
func compress(dir string, exclude ...string) error {
	f, err := os.Create(dir + ".zip")
	if err != nil {
		return err
	}
	err = archive.Pack(f, os.DirFS(dir), archive.Options{Exclude: append([]string{"!*", "__pycache__", "/.lock", "/.package-lock.json"}, exclude...)})
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("pack dependencies: %w", err)
	}
	return nil
}

// cached returns the cache's directory for the inputs, and calls create if it is missing.
// An entry appears atomically, so concurrent and interrupted deploys are safe.
func cached(inputs []string, create func(dir string) error) (string, error) {
	root, err := os.UserCacheDir()
	if root = filepath.Join(root, "covey", "build"); err == nil {
		err = os.MkdirAll(root, 0o700)
	}
	if err != nil {
		return "", fmt.Errorf("open the build cache: %w; set XDG_CACHE_HOME to a writable directory", err)
	}
	entry := filepath.Join(root, fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", inputs))))
	files := filepath.Join(entry, "files")
	if os.Chtimes(entry, time.Time{}, time.Now()) == nil {
		return files, nil
	}
	work, err := os.MkdirTemp(root, "partial-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	others, _ := os.ReadDir(root) // pruning is best effort
	for _, other := range others {
		if info, err := other.Info(); err == nil && time.Since(info.ModTime()) > cacheTTL {
			expired := filepath.Join(work, "expired")
			_, _ = os.Rename(filepath.Join(root, other.Name()), expired), os.RemoveAll(expired)
		}
	}
	if err := create(filepath.Join(work, "files")); err != nil {
		return "", err
	}
	if err := os.Rename(work, entry); err != nil && !exists(files) {
		return "", err
	}
	return files, nil
}

// fingerprint hashes a file or directory that a project depends on.
func fingerprint(path string) (string, error) {
	h := sha256.New()
	f, err := os.Open(path)
	if err != nil {
		return "", inputf("read local dependency: %w", err)
	}
	defer f.Close() // read-only
	if exists(path + "/.") {
		err = archive.Pack(h, os.DirFS(path), archive.Options{Exclude: []string{"node_modules", "*.egg-info", "/build/lib/"}})
	} else {
		_, err = io.Copy(h, f)
	}
	return fmt.Sprintf("%x", h.Sum(nil)), err
}

// runTool runs a program in dir.
func runTool(ctx context.Context, dir string, output io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, output, output, 5*time.Second
	cmd.Env = append(cmd.Environ(), "PIP_ROOT_USER_ACTION=ignore", "PIP_DISABLE_PIP_VERSION_CHECK=1", "PIP_REQUIRE_VIRTUALENV=0", "PIP_USER=0")
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return nil
}

// readText returns a text file's content, or "" if it does not exist.
func readText(dir, name string) (string, error) { return archive.ReadText(os.DirFS(dir), name) }

// resolve returns path, interpreted relative to dir.
func resolve(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func sayf(output io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(output, format+"\n", args...) // progress is best effort
}
