package cli

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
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
