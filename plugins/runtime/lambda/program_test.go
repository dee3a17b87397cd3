package lambda

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/test/testenv"
)

// files creates a package of empty files.
func files(t *testing.T, names ...string) string {
	t.Helper()
	code := t.TempDir()
	for _, name := range names {
		path := filepath.Join(code, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return code
}

func TestFamilyIsDeclaredOrGuessed(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name, declared, handler string
		files                   []string
		want                    family
		wrong                   string
	}{
		{name: "bootstrap", handler: "anything", files: []string{"bootstrap"}, want: provided},
		{name: "bootstrap in a layer", files: []string{"opt/bootstrap"}, want: provided},
		{name: "declared provided", declared: "provided.al2023", want: provided},
		{name: "declared python wins", declared: "python3.12", files: []string{"bootstrap"}, want: python},
		{name: "declared node", declared: "nodejs20.x", want: nodejs},
		{name: "declared java", declared: "java21", want: java},
		{name: "declared ruby", declared: "ruby3.3", want: ruby},
		{name: "declared dotnet", declared: "dotnet8", want: dotnet},
		{name: "declared cobol", declared: "cobol85", wrong: "cobol85"},
		{name: "declared ruby with its bootstrap", declared: "ruby3.3", files: []string{"bootstrap"}, want: provided},
		{name: "python module", handler: "app.handler", files: []string{"app.py"}, want: python},
		{name: "python by slashes", handler: "src/app.handler", files: []string{"src/app.py"}, want: python},
		{name: "python by dots", handler: "src.app.handler", files: []string{"src/app.py"}, want: python},
		{name: "python package", handler: "app.handler", files: []string{"app/__init__.py"}, want: python},
		{name: "node", handler: "app.handler", files: []string{"app.js"}, want: nodejs},
		{name: "node nested", handler: "src/app.api.handler", files: []string{"src/app.mjs"}, want: nodejs},
		{name: "java method", handler: "example.Handler::handleRequest", want: java},
		{name: "java class", handler: "example.Handler", files: []string{"example/Handler.class"}, want: java},
		{name: "java class in a jar", handler: "example.Handler", files: []string{"lib/app.jar"}, want: java},
		{name: "ruby class", handler: "src/app.Shop::Orders.add", files: []string{"src/app.rb"}, want: ruby},
		{name: "ruby class of nothing", handler: "app.Shop::Orders.add", wrong: "Ruby file"},
		{name: "dotnet library", handler: "Shop::Shop.Orders::Add", want: dotnet},
		{name: "dotnet executable", handler: "Shop.Api", files: []string{"Shop.Api.dll"}, want: dotnet},
		{name: "default ruby", files: []string{"lambda_function.rb"}, want: ruby},
		{name: "default python", files: []string{"lambda_function.py"}, want: python},
		{name: "default node", files: []string{"index.mjs"}, want: nodejs},
		{name: "nothing", wrong: "no bootstrap"},
		{name: "handler of nothing", handler: "app.handler", files: []string{"other.py"}, wrong: `"app.handler"`},
	}
	for _, c := range cases {
		got, err := familyOf(&runtimesdk.Setup{Code: files(t, c.files...), Handler: c.handler}, c.declared)
		if c.wrong == "" && (err != nil || got != c.want) {
			t.Errorf("%s: got %q, %v, want %q", c.name, got, err, c.want)
		}
		if e, ok := errors.AsType[*covey.Error](err); c.wrong != "" && (!ok || e.Type != "Runtime.InvalidEntrypoint" || !strings.Contains(e.Message, c.wrong)) {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

func TestGoLibraryMustHaveTheRuntimeAPI(t *testing.T) {
	t.Parallel()
	for version, refused := range map[string]bool{"v1.6.0": true, "v1.17.0": true, "v1.18.0": false, "v1.100.1": false} {
		info := &debug.BuildInfo{Deps: []*debug.Module{{Path: "other", Version: "v1.0.0"}, {Path: "github.com/aws/aws-lambda-go", Version: version}}}
		if err := checkGoLibrary(info); (err != nil) != refused {
			t.Errorf("%s: got %v", version, err)
		}
	}
}

func TestRuntimeIsReadFromEitherVariable(t *testing.T) {
	t.Parallel()
	for _, e := range []frame.Attribute{{Name: envExecution, Value: "provided.al2"}, {Name: envExecution, Value: "AWS_Lambda_provided.al2"}} {
		_, err := choose(&runtimesdk.Setup{Code: t.TempDir(), Env: frame.Attributes{e}}, t.TempDir())
		if err == nil || !strings.Contains(err.Error(), "no program named bootstrap") {
			t.Errorf("%s: got %v", e.Name, err)
		}
	}
}

func TestIntegrationTheClustersJavaClientIsUsed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/java")
	const jar = "java/lib/aws-lambda-java-core-1.2.3.jar"
	provided := files(t, jar, "java/lib/aws-lambda-java-runtime-interface-client-2.6.0.jar")
	p, err := choose(&runtimesdk.Setup{
		Code: files(t, "lib/app.jar"), Handler: "example.Handler", Memory: 512 << 20, Env: frame.Attributes{{Name: frame.EnvProvidedDir, Value: provided}},
	}, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	line := strings.Join(p.args, " ")
	if !strings.Contains(line, "-Xmx409600k") || !strings.Contains(line, "-cp "+provided+"/"+jar+":") || !strings.HasSuffix(line, "-2.6.0.jar "+javaClient+" example.Handler") {
		t.Errorf("got %s", line)
	}
}

func TestJDKIsNewEnoughForTheHandler(t *testing.T) {
	t.Parallel()
	code := t.TempDir()
	if err := os.WriteFile(filepath.Join(code, "A.class"), []byte("\xca\xfe\xba\xbe\x00\x00\x00\x41"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := classRelease([]string{"/missing.jar", code}, "A"); got != 21 {
		t.Errorf("the class is for Java %d", got)
	}
	installed := []jdk{{"default", 17}, {"old", 11}, {"new", 25}}
	for _, c := range []struct {
		needed, declared int
		want             string
	}{{11, 0, "default"}, {11, 11, "old"}, {17, 11, "default"}, {17, 21, "default"}, {21, 21, "new"}, {26, 0, "needs Java 26, but this node has 25"}} {
		if got, err := chooseJDK(installed, c.needed, c.declared); got.home != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

func TestLayersAreSearched(t *testing.T) {
	t.Parallel()
	code := files(t, "opt/python/a.py", "opt/python/lib/python3.12/site-packages/a.py", "opt/lib/b.so", "opt/bin/c",
		"opt/nodejs/node_modules/d.js", "sdk/python/e.py")
	v := variables{}
	v.searchPaths(code, code+"/sdk")
	in := func(names ...string) string {
		for i := range names {
			names[i] = code + "/" + names[i]
		}
		return strings.Join(names, ":")
	}
	want := map[string]string{
		"PATH":            "/usr/local/bin:/usr/bin:/bin:" + in("opt/bin"),
		"LD_LIBRARY_PATH": code + ":" + in("lib", "opt/lib"),
		"PYTHONPATH":      in("opt/python/lib/python3.12/site-packages", "opt/python", "sdk/python"),
		"NODE_PATH":       in("opt/nodejs/node_modules"),
	}
	for name, value := range want {
		if v[name] != value {
			t.Errorf("%s is %s, want %s", name, v[name], value)
		}
	}
}

func TestXrayTrace(t *testing.T) {
	t.Parallel()
	for traceparent, want := range map[string]string{
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01":      "Root=1-4bf92f35-77b34da6a3ce929d0e0e4736;Parent=00f067aa0ba902b7;Sampled=1",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-02":      "Root=1-4bf92f35-77b34da6a3ce929d0e0e4736;Parent=00f067aa0ba902b7;Sampled=0",
		"01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more": "Root=1-4bf92f35-77b34da6a3ce929d0e0e4736;Parent=00f067aa0ba902b7;Sampled=1",
		"": "", "00-4bf9": "",
		"00-4BF92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01":       "",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-zz":       "",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba9\r\nb7-01":     "",
		"00_4bf92f3577b34da6a3ce929d0e0e4736_00f067aa0ba902b7_01":       "",
		"00-4bf92f3577b34da6a3ce929d0e0e4736" + strings.Repeat("-", 20): "",
	} {
		if got := xrayTrace(traceparent); got != want {
			t.Errorf("%q: got %q, want %q", traceparent, got, want)
		}
	}
}

func TestLinesAreCut(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text string
		want []string
		rest string
	}{
		{"", nil, ""},
		{"a", nil, "a"},
		{"a\nb\r\n\nc", []string{"a", "b", ""}, "c"},
		{"0123456789abc", []string{"0123456789abc"}, ""},
		{"a\n0123456789", []string{"a", "0123456789"}, ""},
	} {
		whole, rest := lines([]byte(c.text), 10)
		var got []string
		for _, l := range whole {
			got = append(got, string(l))
		}
		if strings.Join(got, "|") != strings.Join(c.want, "|") || string(rest) != c.rest {
			t.Errorf("%q: got %q and %q", c.text, got, rest)
		}
	}
}
