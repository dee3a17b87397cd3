package manifest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

var (
	// misspelling matches what people type for FileName, and what an editor on Windows makes of it.
	misspelling = regexp.MustCompile(`(?i)^\s*[._]?covey(\.config)?\.(ya?ml|yam|ymal)(\.txt|\.ya?ml)?\s*$`)
	// otherFormat may also match the saved output of a command.
	otherFormat = regexp.MustCompile(`(?i)^covey(\.config)?\.(json|toml)$`)
)

// CheckFileName returns an error if a folder to deploy has a file that seems meant as its manifest, but that no command reads.
// A misspelled file beside the manifest is an error too, because its owner may be editing the wrong one.
func CheckFileName(dir string) error {
	if err := refuseNames(dir, misspelling); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, FileName)); err != nil {
		return refuseNames(dir, otherFormat)
	}
	return nil
}

func refuseNames(dir string, wrong *regexp.Regexp) error {
	entries, _ := os.ReadDir(dir) // reading the project reports the error
	for _, e := range entries {
		if e.IsDir() || e.Name() == FileName || !wrong.MatchString(e.Name()) {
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
