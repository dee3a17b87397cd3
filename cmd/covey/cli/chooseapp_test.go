package cli

import (
	"errors"
	"os"
	"testing"

	"github.com/spf13/cobra"
)

func TestARollbackMeansTheWorkerThatItsFolderDeploys(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ shell, settings, want string }{
		{"", "app: a", "shop"},
		{"staging", "app: a", "shop-staging"},
		{"", "env: {CLOUDFLARE_ENV: staging}", "shop-staging"},
		{"staging", "name: store", "store"},
	} {
		t.Setenv("CLOUDFLARE_ENV", c.shell)
		err := errors.Join(os.WriteFile("wrangler.toml", []byte("name = 'shop'\n[env.staging]"), 0o600), os.WriteFile("covey.yaml", []byte(c.settings), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := new(session).functionHere(new(cobra.Command), ""); got != c.want || err != nil {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
