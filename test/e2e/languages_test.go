package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// lambdaCase deploys a package and calls it once. want is part of the response, or of the
// error from either step.
type lambdaCase struct{ code, handler, event, want string }

// runLambdaCases runs build in dir, and then the cases on a node with namespaces.
// One of the handlers must log line.
func runLambdaCases(t *testing.T, dir, build, line string, cases []lambdaCase) {
	t.Helper()
	testenv.Root(t)
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", build)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	c := newCluster(t, 1)
	command := func(args ...string) (string, error) { return covey(append(args, "--data-dir", c.nodes[0].dir)...) }
	for _, x := range cases {
		out, err := command("deploy", "f", dir+"/"+x.code, "--handler", x.handler, "--set", "startTimeout=50s", "--timeout", "50s")
		if err == nil {
			out, err = command("invoke", "f", "-d", x.event)
		}
		if err != nil {
			_, out, _ = strings.Cut(err.Error(), "\n")
		}
		if !strings.Contains(out, x.want) {
			t.Errorf("%s of %s: got %s, want %s", x.handler, x.code, out, x.want)
		}
	}
	testenv.Until(t, "the log has "+line, func() bool {
		out, _ := command("logs", "f")
		return strings.Contains(out, line)
	})
}

// sources returns a copy of a language's test package.
func sources(t *testing.T, language string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/languages/"+language)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestIntegrationJavaPackagesRunInTheSandbox(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/javac")
	build := `PATH=/usr/bin:/bin; mkdir -p classes/lib; cp ` + testenv.Dependency(t, "lambda-java-events") + `/* classes/lib
		javac -J-XX:TieredStopAtLevel=1 -cp 'classes/lib/*' -d classes Handlers.java
		cd classes; jar cf ../own.jar .; jar cf ../bare.jar shop
		cp ` + testenv.Dependency(t, "lambda-java") + `/* lib; jar cf ../aws.zip .`
	cases := []lambdaCase{
		{"own.jar", "shop.Handlers$Orders", "null", "java.lang.IllegalStateException: no order"},
		{"own.jar", "shop.Handlers$Streams", "not JSON", "8 true"},
		{"own.jar", "shop.Handlers::missing", "{}", "shop.Handlers has no public method missing"},
		{"bare.jar", "shop.Handlers$Streams", "{}", "add aws-lambda-java-core to the package"},
	}
	for _, code := range []string{"aws.zip", "own.jar"} { // Both clients give the same responses.
		cases = append(cases, lambdaCase{
			code, "shop.Handlers$Orders", `{"lines":[{"size":"LARGE","cents":"21","other":1}],"extra":{"a":[1,2.5,"é\n\u0022",null],"b":null}}`,
			`{"lines":[{"size":"LARGE","cents":42}],"extra":{"a":[1,2.5,"é\n\"",null]}}`,
		}, lambdaCase{
			code, "shop.Handlers::upload", `{"Records":[{"eventTime":"2024-05-01T10:00:00.000Z","s3":{"object":{"key":"a+b","size":1}}}]}`,
			`{"statusCode":201,"body":"a b 2024","isBase64Encoded":false}`,
		})
	}
	runLambdaCases(t, sources(t, "java"), build, "info java in f", cases)
}

func TestIntegrationRubyPackagesRunInTheSandbox(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/ruby")
	const gems = "vendor/bundle/ruby/2.7.0/" // not the node's version
	dir := folder(t,
		gems+"specifications/nest-1.0.gemspec", `Gem::Specification.new { |s| s.name, s.version = "nest", "1.0" }`,
		gems+"gems/nest-1.0/lib/nest.rb", "EGGS = 12",
		"Gemfile", `gem "nest"`, "Gemfile.lock", "GEM\n  specs:\n    nest (1.0)\n\nPLATFORMS\n  ruby\n\nDEPENDENCIES\n  nest\n",
		".bundle/config", "---\nBUNDLE_PATH: \"vendor/bundle\"\n",
		"lambda_function.rb", "require 'bundler/setup'; require 'nest'\ndef lambda_handler(event:, context:) = [EGGS, File.exist?('/root'), Dir.pwd]",
		"broken.rb", "require 'absent'",
		"src/shop.rb", `require 'nest'
			module Shop
			  class Orders
			    def self.add(event:, context:)
			      puts "ruby in #{context.function_name}"
			      { eggs: EGGS * event.fetch('boxes'), in_time: context.get_remaining_time_in_millis > 0 }
			    end
			  end
			end`)
	runLambdaCases(t, dir, "", "ruby in f", []lambdaCase{
		{".", "src/shop.Shop::Orders.add", `{"boxes":2}`, `{"eggs":24,"in_time":true}`},
		{".", "src/shop.Shop::Orders.add", "{}", `Function<KeyError>: key not found: "boxes"`},
		{".", "lambda_function.lambda_handler", "{}", `[12,false,"/var/task"]`},
		{".", "broken.run", "{}", "Init<LoadError>: cannot load such file -- absent"},
	})
}

func TestIntegrationDotnetPackagesRunInTheSandbox(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	build := `root=$(dirname $(realpath ` + testenv.Program(t, "dotnet") + `))
		last() { ls -d "$@" | tail -n 1; }
		DOTNET_gcServer=0 $root/dotnet $(last $root/sdk/*/Roslyn)/bincore/csc.dll -out:Shop.dll *.cs \
			$(printf ' -r:%s' $(last $root/shared/Microsoft.NETCore.App/*)/System.*.dll)`
	runLambdaCases(t, sources(t, "dotnet"), build, "warn dotnet in f", []lambdaCase{
		{".", "Shop::Shop.Orders::Double", `{"Count":21}`, `{"Count":42,"InTime":true}`},
		{".", "SHOP::Shop.Orders::Double", "null", "InvalidOperationException: no order"},
		{".", "Shop::Shop.Orders::Missing", "{}", "'Shop.Orders.Missing' not found"},
		{".", "Shop", "{}", "from Main"},
	})
}
