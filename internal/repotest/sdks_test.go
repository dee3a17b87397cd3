package repotest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// An import inside a function counts too, because it hides a cycle from the language but not from a reader.
func TestModulesOfEachSDKImportEachOtherInOneDirection(t *testing.T) {
	t.Parallel()
	for files, pattern := range map[string]string{
		"python/covey/*.py": `(?m)^\s*from \.(\w+) import|^\s*from \. import ([\w, ]+)`,
		"node/covey/*.js":   `require\('\./(\w+)\.js'\)`,
	} {
		paths, err := filepath.Glob("../../plugins/sdk/" + files)
		if err != nil {
			t.Fatal(err)
		}
		imports := map[string][]string{}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			module := strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
			for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
				imports[module] = append(imports[module], strings.Split(strings.Join(match[1:], ""), ", ")...)
			}
		}
		if len(imports) == 0 {
			t.Errorf("%s: found no imports", files)
		}
		for module := range imports {
			if cycle := cycleFrom(imports, []string{module}); cycle != nil {
				t.Errorf("%s: %s", files, strings.Join(cycle, " imports "))
				break
			}
		}
	}
}

// cycleFrom extends a chain of imports until it repeats a module. It returns nil if no chain does.
func cycleFrom(imports map[string][]string, chain []string) []string {
	for _, next := range imports[chain[len(chain)-1]] {
		longer := append(slices.Clone(chain), next)
		if slices.Contains(chain, next) {
			return longer
		}
		if cycle := cycleFrom(imports, longer); cycle != nil {
			return cycle
		}
	}
	return nil
}
