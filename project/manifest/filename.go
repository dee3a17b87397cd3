package manifest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// misspelling matches what people type for FileName, and what an editor on Windows makes of it.
var misspelling = regexp.MustCompile(`(?i)^\s*[._]?(covey|convey)(\.config)?\.(ya?ml|yam|ymal|json|toml)(\.txt|\.ya?ml)?\s*$`)

// CheckFileName returns an error if dir has a file that seems meant as its manifest, but that no command reads.
// A second file beside the manifest is an error too, because its owner may be editing the wrong one.
func CheckFileName(dir string) error {
	entries, _ := os.ReadDir(dir) // reading the project reports the error
	for _, e := range entries {
		if e.IsDir() || e.Name() == FileName || !misspelling.MatchString(e.Name()) {
			continue
		}
		found, _ := os.Stat(filepath.Join(dir, e.Name())) // SameFile is false for nil
		read, _ := os.Stat(filepath.Join(dir, FileName))
		if os.SameFile(found, read) { // through a link, or because the file system ignores case
			continue
		}
		return &Problem{File: filepath.Join(dir, e.Name()), Text: fmt.Sprintf("Covey reads only %s, and would ignore the settings in this file; move them there, or rename this file", FileName)}
	}
	return nil
}
