//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"path/filepath"
	"slices"
)

// What instances see of the host, if it exists. It is never all of /etc, which has passwords.
var (
	// systemDirs hold the programs and libraries of a machine, or of a Spec.Base.
	systemDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32"}
	// trustDirs hold a machine's certificate authorities.
	trustDirs = []string{"/etc/ssl", "/etc/pki", "/etc/ca-certificates", "/etc/crypto-policies", "/var/lib/ca-certificates"}
	// settingsDirs match the parts of packages that are outside /usr. Without them, Java has no TLS, PHP has
	// no extensions, every font is the wrong one, and the others do not start or give other results.
	settingsDirs = []string{
		"/etc/alternatives", "/etc/java*", "/etc/php/*/cli", "/etc/php/*/mods-available", "/etc/php.d", "/var/lib/gems",
		"/etc/fonts", "/var/cache/fontconfig",
		"/etc/chromium", "/etc/chromium.d", "/etc/chromium-browser", "/etc/firefox", "/etc/firefox-esr",
		"/etc/ImageMagick-*", "/etc/ghostscript", "/var/lib/ghostscript", "/etc/groff",
		"/etc/libreoffice", "/var/lib/libreoffice", "/var/spool/libreoffice", "/etc/texmf", "/var/lib/texmf", "/etc/xml",
	}
	visibleFiles = []string{
		"/etc/os-release", "/etc/debian_version", "/etc/timezone", "/etc/ld.so.cache", "/etc/localtime", "/etc/services", "/etc/protocols",
		"/etc/mime.types", "/etc/magic", "/etc/papersize", "/etc/matplotlibrc",
	}
	visibleNodes = []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"}
)

// visibleDirs returns the host directories that all instances see, if they exist.
func visibleDirs() []string {
	return slices.Concat(installedSettings(), systemDirs, trustDirs, []string{"/nix/store"})
}

func installedSettings() (dirs []string) {
	for _, pattern := range settingsDirs {
		found, _ := filepath.Glob(pattern) // it fails only for a malformed pattern
		dirs = append(dirs, found...)
	}
	return dirs
}

// isDir reports whether path is a directory, and not a link to one.
func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
