package stdio

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// maxListed limits the number of files listed in an error.
const maxListed = 30

// Files returns the relative path of each file under code.
func Files(code string) (all []string, err error) {
	err = filepath.WalkDir(code, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(code, path)
		all = append(all, rel)
		return err
	})
	return all, err
}

// List sorts the names of files, and joins the first ones for an error message.
func List(names []string) string {
	slices.Sort(names)
	if len(names) > maxListed {
		return strings.Join(names[:maxListed], ", ") + ", …"
	}
	return strings.Join(names, ", ")
}
