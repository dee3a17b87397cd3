package pki

import (
	"crypto/ecdsa"
	"errors"
	"testing"
	"time"
)

func TestCredentialsFollowARotationAndNeverGoBack(t *testing.T) {
	t.Parallel()
	old := newAuthority(t, "c")
	c := newCredentials(t, old, "n", noon)
	chain, key, err := old.Successor()
	if err := errors.Join(err, c.StoreCAKeys(CAKeys{AuthorityKeys: []*ecdsa.PrivateKey{old.key, key}, KEK: c.KEK()})); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name      string
		chain     [][]byte
		trustsOld bool
		keys      int
	}{
		{"begin", chain, true, 2},
		{"finish", chain[1:2], false, 1},
		{"replay of the beginning", chain, false, 1},
		{"the old CA", old.Chain(), false, 1},
	} {
		if err := c.SetAuthority(step.chain); err != nil {
			t.Fatal(err)
		}
		if c, err = OpenCredentials(c.dir); err != nil {
			t.Fatal(err)
		}
		a := c.Authority()
		_, err := a.Verify(c.Identity().leaf, time.Time{})
		if (err == nil) != step.trustsOld || len(c.caKeys) != step.keys || a.Hash() != hash(chain[1]) || !a.CanSign() {
			t.Errorf("after %s: old certificate: %v, %d keys, generation %d", step.name, err, len(c.caKeys), a.generation())
		}
	}
}
