package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/internal/errdefs"
)

// Default limits.
const (
	// MaxFiles limits the entries of one archive, whose directory a node reads into memory. A package may have many archives.
	MaxFiles = 100_000
	// maxBytes only keeps sums from overflowing. The quota and the disk limit what is unpacked.
	maxBytes = 1 << 50
	maxName  = 1024
	// maxPart is Linux's limit on one path element.
	maxPart = 255
	// maxLink limits the length of a symbolic link's target.
	maxLink = 1024
	// maxRecord limits the average size of an entry in the zip's central directory.
	maxRecord = 256
)

// Limits restricts an archive's contents. Start from DefaultLimits.
type Limits struct {
	// Bytes is the total uncompressed size.
	Bytes int64
	// Files is the number of files, directories and links.
	Files int
}

// DefaultLimits returns the limits that nodes apply to each archive.
func DefaultLimits() Limits { return Limits{Bytes: maxBytes, Files: MaxFiles} }

var (
	// ErrRefused means that an archive or directory has a forbidden entry, such as an
	// escaping path, a device, a duplicate name or an unknown compression method.
	ErrRefused = errors.New("refused")
	// ErrNotZip means that the data is not a zip file.
	ErrNotZip = errors.New("not a zip")
)

// refuse returns an ErrRefused error for one entry.
func refuse(name, format string, args ...any) error {
	return fmt.Errorf("%q %s: %w", name, fmt.Sprintf(format, args...), ErrRefused)
}

// mebibytes formats a size in MiB.
func mebibytes(n int64) string {
	if n < 10<<20 {
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%d MiB", (n+(1<<20)-1)>>20)
}

// check checks a file count and total size against the limits.
func (l Limits) check(files int, bytes int64) error {
	if files > l.Files {
		return fmt.Errorf("%d files, at most %d are allowed: %w", files, l.Files, errdefs.ErrTooLarge)
	}
	if bytes > l.Bytes || bytes < 0 {
		return fmt.Errorf("%s unpacked, at most %s are allowed: %w", mebibytes(bytes), mebibytes(l.Bytes), errdefs.ErrTooLarge)
	}
	return nil
}

// clean validates an entry's name and returns it as a relative path. "." is the root.
func clean(name string) (string, error) {
	switch {
	case !utf8.ValidString(name):
		return "", refuse(name, "is not UTF-8")
	case strings.ContainsAny(name, "\\\x00"):
		return "", refuse(name, "has a backslash or a NUL byte in its name")
	case strings.HasPrefix(name, "/"):
		return "", refuse(name, "is an absolute path")
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == ".." {
			return "", refuse(name, "points outside the directory")
		}
		if len(part) > maxPart {
			return "", refuse(name, "has a path element longer than %d bytes", maxPart)
		}
	}
	cleaned := path.Clean(name)
	if len(cleaned) > maxName {
		return "", refuse(name, "is longer than %d bytes", maxName)
	}
	return cleaned, nil
}

// maxHops limits the links followed while resolving a path, as in Linux.
const maxHops = 40

// maxFollowed limits the bytes in the targets of those links, and so the time that one check takes.
const maxFollowed = 4 * maxLink

// CheckLinks verifies that no symbolic link leads out of root. Links that are harmless in each
// of two archives may lead out of a directory that has both. It holds all links in memory, so it refuses more than most.
func CheckLinks(root fs.FS, most int) error {
	links := map[string]string{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.Type() != fs.ModeSymlink {
			return err
		}
		if len(links) == most {
			return fmt.Errorf("the package has more than %d symbolic links: %w", most, errdefs.ErrTooLarge)
		}
		links[name], err = fs.ReadLink(root, name)
		return err
	})
	if err != nil {
		return err
	}
	for name := range links {
		if err := checkLink(links, name); err != nil {
			return err
		}
	}
	return nil
}

// checkLink verifies that a symbolic link stays within the root. It resolves the target
// through links, the map of all links, because ".." after a link cannot be resolved
// lexically.
func checkLink(links map[string]string, name string) error {
	t := links[name]
	badLength := t == "" || len(t) > maxLink
	if badLength || !utf8.ValidString(t) || strings.ContainsRune(t, 0) {
		return refuse(name, "is a link with an invalid target")
	}
	rest := strings.Split(name, "/")
	var at []byte // resolved path so far, with a slash before each element
	followed := 0
	for hops := 0; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if len(at) == 0 {
				return refuse(name, "is a link that points outside the directory")
			}
			at = at[:bytes.LastIndexByte(at, '/')]
			continue
		}
		next := append(append(at, '/'), part...)
		target, isLink := links[string(next[1:])]
		if !isLink {
			at = next
			continue
		}
		hops++
		if hops > maxHops {
			return refuse(name, "is a circular link")
		}
		followed += len(target)
		if followed > maxFollowed {
			return refuse(name, "leads through links whose targets have more than %d bytes together", maxFollowed)
		}
		if strings.HasPrefix(target, "/") {
			return refuse(name, "is a link to the absolute path %q", target)
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return nil
}
