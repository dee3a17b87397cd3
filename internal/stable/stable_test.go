package stable

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestGeneratedPage(t *testing.T) {
	t.Parallel()
	const path, marker = "../../docs/reference/compatibility.md", "<!-- make generate writes the rest. -->\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ := strings.Cut(string(page), marker)
	text += marker + "\n`covey " + strings.Join(Commands(), "`,\n`covey ") + "`.\n\n| path | methods |\n| --- | --- |\n"
	methods := map[string][]string{}
	for _, operation := range Operations() {
		method, path, _ := strings.Cut(operation, " ")
		methods[path] = append(methods[path], method)
	}
	for _, path := range slices.Sorted(maps.Keys(methods)) {
		text += fmt.Sprintf("| `%s` | %s |\n", path, strings.Join(methods[path], ", "))
	}
	testenv.Generated(t, path, text)
}
