package npm

import (
	"os"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestScriptsRunOnlyForThePackageThatIsNamed(t *testing.T) {
	t.Parallel()
	p := Project{allowed: map[string]bool{"esbuild": true, "esbuild@2": false, "sharp@1": true}}
	for _, c := range []struct {
		dir, name, version string
		want               bool
	}{
		{"esbuild", "esbuild", "1", true},
		{"esbuild", "esbuild", "2", false},
		{"@evil/esbuild", "esbuild", "1", false},
		{"sharp", "sharp", "1", true},
		{"sharp", "sharp", "2", false},
	} {
		if got := p.allows("/app/node_modules/"+c.dir, Package{Name: c.name, Version: c.version}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestAPackageAmongAnothersFilesBorrowsItsName(t *testing.T) {
	t.Parallel()
	root := testenv.Tree(t, map[string]string{
		"yarn.lock": "sharp@^1:\n", "node_modules/.yarn-state.yml": `    - "node_modules/good/node_modules/sharp"`,
		"node_modules/.pnpm/lock.yaml": "      sharp: 1.0.0", "node_modules/.modules.yaml": "    - node_modules/good/node_modules/sharp",
	})
	for _, tool := range []string{"yarn", "pnpm"} {
		for within, want := range map[string]bool{"": false, "good/node_modules/": false, "evil/node_modules/": true, "evil/.pnpm/sharp@1/node_modules/": true} {
			if got := (&Project{dir: root, root: root, tool: tool}).borrowsName(root+"/node_modules/"+within+"sharp", "sharp"); got != want {
				t.Errorf("%s, in %q: got %t", tool, within, got)
			}
		}
	}
}

func TestASharedFolderIsNoWorkspace(t *testing.T) {
	t.Parallel()
	root := testenv.Tree(t, map[string]string{"package.json": `{"workspaces": ["*"]}`, "f/package.json": "{}"})
	if err := os.Chmod(root, os.ModeSticky|0o777); err != nil {
		t.Fatal(err)
	}
	if p, err := Find(root + "/f"); err != nil || p.workspace {
		t.Errorf("got %+v, %v", p, err)
	}
}
