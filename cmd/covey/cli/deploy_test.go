package cli

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/project/manifest"
)

func TestShellCannotSendAnEnvironmentToAnotherFunctionOfAnApp(t *testing.T) {
	t.Setenv("CLOUDFLARE_ENV", "staging")
	for function, refused := range map[string]bool{
		"shop: {code: shop}":                                 true,
		"shop: {folder: shop}":                               true,
		"shop-staging: {code: shop}":                         false,
		"shop: {code: shop, env: {CLOUDFLARE_ENV: staging}}": false,
	} {
		dir := t.TempDir()
		err := os.CopyFS(dir, fstest.MapFS{
			"covey.yaml":         {Data: []byte("app: a\nfunctions:\n  " + function)},
			"shop/wrangler.toml": {Data: []byte("name = 'shop'\n[env.staging]")},
		})
		if err != nil {
			t.Fatal(err)
		}
		_, _, err = new(functionFlags).load(new(session), dir, "")
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "would replace shop;") {
			t.Errorf("%q: got %v", function, err)
		}
	}
}

func TestAFlagOverridesOnlyAnotherValueOfTheFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/covey.yaml", []byte("name: api\nmemory: 300MiB\nnetwork: none\nenv: {A: a}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]bool{
		"--memory 400MiB": true, "--env A=b": true, "--network example.com": true,
		"--memory 300MiB --network none --env A=a": false, "--env B=b --timeout 1m": false,
	} {
		var flags functionFlags
		cmd := new(cobra.Command)
		flags.register(cmd, new(manifest.Manifest).Settings())
		if err := cmd.ParseFlags(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := flags.load(new(session), dir, ""); err != nil || flags.overrides != want {
			t.Errorf("%s: got %v, %v", args, flags.overrides, err)
		}
	}
}
