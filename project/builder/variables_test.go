package builder

import (
	"slices"
	"testing"

	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/npm"
	"github.com/covey-dev/covey/project/tool"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationBuildGetsTheFunctionsVariables(t *testing.T) {
	testenv.Slow(t)
	t.Setenv("API", "laptop")
	const site = "runtime: static\ncode: dist\nenv: {API: production, PATH: /opt/bin, NODE_OPTIONS: --require /opt/tracing.js}\n"
	const script = "mkdir dist && echo $API > dist/index.html"
	for program, files := range map[string]map[string]string{
		"sh":  {"covey.yaml": site + "build: " + script},
		"npm": {"covey.yaml": site, "package.json": `{"scripts": {"build": "` + script + `"}}`},
	} {
		t.Run(program, func(t *testing.T) {
			testenv.Program(t, program)
			dir := testenv.Tree(t, files)
			if _, err := loadAndMake(t, dir, flags{}); err != nil {
				t.Fatal(err)
			}
			if page, err := project.ReadText(dir, "dist/index.html"); page != "production\n" {
				t.Errorf("the page says %q, %v", page, err)
			}
		})
	}
}

func TestInstallationDependsOnTheVariablesThatItMayRead(t *testing.T) {
	t.Parallel()
	ctx := tool.WithVariables(t.Context(), map[string]string{"API": "a", "PIP_INDEX_URL": "b"})
	if got := installVariables(ctx, new(pythonProject)); !slices.Equal(got, []string{"PIP_INDEX_URL=b"}) {
		t.Errorf("without scripts: %q", got)
	}
	scripted, err := npm.Find(testenv.Tree(t, map[string]string{"package.json": `{"scripts": {"postinstall": "make"}}`}))
	if err != nil {
		t.Fatal(err)
	}
	if got := installVariables(ctx, scripted); !slices.Contains(got, "API=a") {
		t.Errorf("with scripts: %q", got)
	}
}
