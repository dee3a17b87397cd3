package filekind

import (
	"bytes"
	"io"
	"slices"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/covey-dev/covey/internal/textfile"
)

// Secret is how [Private] describes a key or credentials.
const Secret = "a secret"

// maxServerFile is the size up to which another server's settings are searched for a password. A larger file may hide one.
const maxServerFile = 1 << 20

var (
	// serverFile matches the files that another web server reads and hides, and password what they must not show.
	serverFile = lazy(`(?i)(^|/)(_headers|netlify\.toml|web\.config|staticwebapp\.config\.json)$`)
	password   = lazy(`(?i)Basic-Auth|password|connectionString|machineKey`)
	// urlPath matches the parts of such a file that name pages, such as /reset-password.
	urlPath = lazy(`/[\w.*%-]*|\burl="[^"?]*`)
)

// Private describes a file that a public folder or bucket should not serve, as in "a database", or returns "". Both a deploy and
// the node that serves the file ask it. With an error, the description rests on the name and on the bytes before the error.
func Private(name string, content io.Reader) (kind string, err error) {
	raw, err := io.ReadAll(io.LimitReader(content, BytesNeeded(name)))
	switch s := Read(name, bytes.NewReader(raw)); {
	case s.IsSecret():
		kind = Secret
	case s.IsDatabase():
		kind = "a database"
	case s.IsBackup():
		kind = "a dump or a backup"
	case s.IsPHP():
		kind = "a server's code"
	case serverFile().MatchString(name) && mayHavePassword(raw):
		kind = "another server's settings, with passwords"
	}
	return kind, err
}

// BytesNeeded returns how much of a file [Private] reads.
func BytesNeeded(name string) int64 {
	if serverFile().MatchString(name) {
		return maxServerFile + 1
	}
	return sampleBytes
}

func mayHavePassword(raw []byte) bool {
	text, err := textfile.Decode(raw)
	return err != nil || len(raw) > maxServerFile || password().MatchString(urlPath().ReplaceAllString(textfile.WithLF(text), " "))
}

// Listed reports whether a path is among some patterns, or matches one. They may have * and **.
func Listed(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := doublestar.Match(pattern, name) // an invalid pattern matches nothing
		return matches || pattern == name
	})
}
