package release

import "testing"

func TestClonesOfOneRepositoryAreOneProject(t *testing.T) {
	t.Parallel()
	for remote, want := range map[string]string{
		"":                                   "",
		"git@example.com:Acme/shop.git":      "acme/shop",
		"ssh://git@example.com:22/acme/shop": "acme/shop",
		"https://ci:secret@example.com/acme/shop/": "acme/shop",
		"https://ci:secret@example.com/shop.git":   "example.com/shop",
	} {
		if got := projectOf(remote); got != want {
			t.Errorf("the project of %q is %q, want %q", remote, got, want)
		}
	}
}
