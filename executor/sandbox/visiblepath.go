package sandbox

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// CheckVisiblePath returns why a path cannot be one of [Config.VisiblePaths], or nil. private
// names what instances must never see, and may have empty strings.
func CheckVisiblePath(path string, private ...string) error {
	if !filepath.IsAbs(path) || filepath.Clean(path) != path {
		return fmt.Errorf("%q is not a plain absolute path", path)
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for _, secret := range private {
		if secret = resolve(secret); secret != "" && (within(real, secret) || within(secret, real)) {
			return fmt.Errorf("%s would show functions the node's own files in %s; name a path apart from that", path, secret)
		}
	}
	for _, name := range []string{path, real} {
		if slices.Contains([]string{"/etc", "/run", "/var/run", OptDir}, name) {
			return fmt.Errorf("functions cannot see all of %s; name the parts that they need", name)
		}
		for _, own := range []string{"/proc", "/sys", "/dev", "/tmp", "/var/tmp", TaskDir, CacheDir, RuntimeDir, SecretsDir, BaseDir} {
			if within(name, own) || within(own, name) {
				return fmt.Errorf("functions cannot see %s, because each has a %s of its own", path, own)
			}
		}
	}
	return nil
}

// CheckReadPath returns an error if instances have a directory of their own where the machine has path,
// so that path cannot be among Spec.ReadPaths.
func CheckReadPath(path string) error {
	for _, own := range []string{"/var/tmp", TaskDir, CacheDir, OptDir, RuntimeDir, SecretsDir, BaseDir} {
		if within(path, own) {
			return fmt.Errorf("functions cannot see %s, because each has a %s of its own", path, own)
		}
	}
	return nil
}

// resolve returns a path without symlinks, as far as it exists.
func resolve(path string) string {
	if path == "" {
		return ""
	}
	path, _ = filepath.Abs(path)
	if real, err := filepath.EvalSymlinks(path); err == nil || path == "/" {
		return real
	}
	return filepath.Join(resolve(filepath.Dir(path)), filepath.Base(path))
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}
