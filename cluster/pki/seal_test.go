package pki_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/covey-dev/covey/cluster/pki"
)

func TestSealedSecretsOpenUnderTheirKeyAndName(t *testing.T) {
	t.Parallel()
	kek, secret := pki.NewSymmetricKey(), []byte("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY")
	sealed, err := pki.Seal(kek, "access-key:A", secret)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(sealed, secret[:8]) {
		t.Error("sealed data contains the plaintext")
	}
	again, _ := pki.Seal(kek, "access-key:A", secret)
	renamed, _ := pki.Seal(kek, "access-key:B", secret)
	changed, _ := pki.Seal(kek, "access-key:A", append(secret, 0))
	if nonce := sealed[9:21]; !bytes.Equal(sealed, again) || bytes.Contains(renamed, nonce) || bytes.Contains(changed, nonce) {
		t.Error("the nonce must depend on the name and the secret, and on nothing else")
	}
	got, err := pki.Unseal(kek, "access-key:A", sealed)
	if err != nil || !bytes.Equal(got, secret) {
		t.Fatalf("opened to %q, %v", got, err)
	}
	if _, err := pki.Unseal(kek, "access-key:B", sealed); !errors.Is(err, pki.ErrSealBroken) {
		t.Errorf("under another name: %v", err)
	}
	if _, err := pki.Unseal(pki.NewSymmetricKey(), "access-key:A", sealed); !errors.Is(err, pki.ErrOtherKey) {
		t.Errorf("under another key: %v", err)
	}
	for i := range sealed {
		bad := bytes.Clone(sealed)
		bad[i] ^= 1
		if _, err := pki.Unseal(kek, "access-key:A", bad); !errors.Is(err, pki.ErrSealBroken) && !errors.Is(err, pki.ErrOtherKey) {
			t.Errorf("byte %d flipped: %v", i, err)
		}
	}
	for n := range sealed {
		if _, err := pki.Unseal(kek, "access-key:A", sealed[:n]); err == nil {
			t.Errorf("opened when cut to %d bytes", n)
		}
	}
	for _, n := range []int{0, 16, 33} {
		if _, err := pki.Seal(make([]byte, n), "x", secret); err == nil {
			t.Errorf("sealed with a key of %d bytes", n)
		}
	}
}

func FuzzUnseal(f *testing.F) {
	kek := bytes.Repeat([]byte{7}, pki.SymmetricKeySize)
	sealed, err := pki.Seal(kek, "name", []byte("secret"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(sealed)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := pki.Unseal(kek, "name", data); err == nil && !bytes.Equal(data, sealed) {
			t.Fatalf("opened to %q", got)
		}
	})
}
