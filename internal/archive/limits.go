package archive

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"unicode/utf8"
)

// The limits of DefaultLimits.
const (
	// MaxBytes is what AWS Lambda allows a function to have unzipped.
	MaxBytes = 250 << 20
	maxFiles = 100_000
	maxName  = 1024
	// maxPart is what file systems of Linux take as one component of a path.
	maxPart = 255
	// maxLink bounds the target of a symbolic link.
	maxLink = 1024
	// maxRecord is what one file may take in the directory of an archive on
	// average: a header, a name, some extra fields.
	maxRecord = 256
)

// Limits bound what an archive may hold. Start from DefaultLimits.
type Limits struct {
	// Bytes is the size of all files together, unpacked.
	Bytes int64
	// Files is the number of files, folders and links.
	Files int
}

// DefaultLimits returns the limits that deploys are held to.
func DefaultLimits() Limits { return Limits{Bytes: MaxBytes, Files: maxFiles} }

var (
	// ErrTooLarge is wrapped by the error for an archive or a folder beyond its
	// Limits. Leave something out, or split the function.
	ErrTooLarge = errors.New("too large")
	// ErrRefused is wrapped by the error for an archive or a folder with something
	// in it that code cannot have: a name that leads outside, a device, the
	// same name twice, a kind of compression that nobody knows. Pack it anew.
	ErrRefused = errors.New("refused")
	// ErrNotZip is wrapped by the error for bytes that are no zip.
	ErrNotZip = errors.New("not a zip")
)

// refuse says what is wrong with one entry.
func refuse(name, format string, args ...any) error {
	return fmt.Errorf("%q %s: %w", name, fmt.Sprintf(format, args...), ErrRefused)
}

// mebibytes shows a size to people.
func mebibytes(n int64) string {
	if n < 10<<20 {
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%d MiB", (n+(1<<20)-1)>>20)
}

// check holds files and bytes against the limits.
func (l Limits) check(files int, bytes int64) error {
	if files > l.Files {
		return fmt.Errorf("%d files, at most %d are allowed: %w", files, l.Files, ErrTooLarge)
	}
	if bytes > l.Bytes || bytes < 0 {
		return fmt.Errorf("%s unpacked, at most %s are allowed: %w", mebibytes(bytes), mebibytes(l.Bytes), ErrTooLarge)
	}
	return nil
}

// clean returns the name of an entry as a path within the folder, or says why it
// is none. "." stands for the folder itself.
func clean(name string) (string, error) {
	switch {
	case !utf8.ValidString(name):
		return "", refuse(name, "is not UTF-8")
	case strings.ContainsAny(name, "\\\x00"):
		return "", refuse(name, "has a backslash or a zero byte in its name")
	case strings.HasPrefix(name, "/"):
		return "", refuse(name, "is an absolute path")
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == ".." {
			return "", refuse(name, "leads outside of the folder")
		}
		if len(part) > maxPart {
			return "", refuse(name, "has a part of more than %d bytes", maxPart)
		}
	}
	cleaned := path.Clean(name)
	if len(cleaned) > maxName {
		return "", refuse(name, "is longer than %d bytes", maxName)
	}
	return cleaned, nil
}

// maxHops is how many links a name may lead through, as in Linux.
const maxHops = 40

// checkLink says why a symbolic link may not be in the folder. links are all of
// the folder's links by name: the parts of a target can be links themselves, and
// then ".." does not undo them as it does in text.
func checkLink(links map[string]string, name string) error {
	if t := links[name]; t == "" || len(t) > maxLink || !utf8.ValidString(t) || strings.ContainsRune(t, 0) {
		return refuse(name, "is a link to nothing that can be")
	}
	rest := strings.Split(name, "/")
	var at []string // where the walk is, free of links
	for hops := 0; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if len(at) == 0 {
				return refuse(name, "is a link that leads outside of the folder")
			}
			at = at[:len(at)-1]
			continue
		}
		target, isLink := links[path.Join(path.Join(at...), part)]
		if !isLink {
			at = append(at, part)
			continue
		}
		if hops++; hops > maxHops {
			return refuse(name, "is a link that leads in a circle")
		}
		if strings.HasPrefix(target, "/") {
			return refuse(name, "is a link to the absolute path %q", target)
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return nil
}
