package frame

import (
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// AttributeInputName names the file or the object that is a call's payload, as a path with slashes; see [EscapeName].
	AttributeInputName = "covey-input-name"
	// AttributeResultName is the attribute of a response that names it. `covey map --out-dir` saves it under that name.
	AttributeResultName = "X-Covey-Result-Name"
	// TypeFiles is the content type of a response that consists of named files. It is a tar archive of regular files.
	TypeFiles = "application/vnd.covey.files+tar"
	// MaxResultFiles is the most files in such a response.
	MaxResultFiles = 100_000
	// MaxFileName is the longest name of an input or a result, in bytes. It is that of a key in S3.
	MaxFileName = 1024
)

// InputPath returns the relative path at which a program finds the input with that name. It is the name, unless that
// is an object's key that no file can have. The path never leaves its folder.
func InputPath(name string) string {
	const maxPart = 255 // on the usual file systems
	name = strings.TrimPrefix(path.Clean("/"+UnescapeName(name)), "/")
	tooLong := slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return len(part) > maxPart })
	if name == "" || tooLong {
		return "input"
	}
	return name
}

// escapeBase begins the last 256 code points, which are for private use.
const escapeBase = utf8.MaxRune - 0xff

// EscapeName makes a file's name valid UTF-8, as an attribute must be. Like Python's surrogateescape, it gives each other
// byte a code point of its own, so [UnescapeName] restores it.
func EscapeName(name string) string {
	var escaped []rune
	for name != "" {
		r, size := utf8.DecodeRuneInString(name)
		if r == utf8.RuneError && size == 1 || r >= escapeBase {
			r = escapeBase + rune(name[0])
			size = 1
		}
		escaped = append(escaped, r)
		name = name[size:]
	}
	return string(escaped)
}

// UnescapeName is the inverse of [EscapeName]. It restores no ASCII character, so it adds neither a slash nor a zero byte.
func UnescapeName(escaped string) string {
	var name []byte
	for _, r := range escaped {
		if r >= escapeBase+utf8.RuneSelf {
			name = append(name, byte(r-escapeBase))
		} else {
			name = utf8.AppendRune(name, r)
		}
	}
	return string(name)
}
