package pki

import (
	"crypto/x509"
	"errors"
	"testing"
)

func TestAPIAndPeerCertificatesAreNotInterchangeable(t *testing.T) {
	t.Parallel()
	a := newAuthority(t, "ours")
	peer := newCredentials(t, a, "n1", noon)
	public := peer.Identity().leaf.RawSubjectPublicKeyInfo
	der, err := a.SignServer(public, []string{"n1", "10.0.0.7"}, noon)
	if err != nil {
		t.Fatal(err)
	}
	api, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"n1", "10.0.0.7"} {
		asServer := x509.VerifyOptions{Roots: a.pool, CurrentTime: noon, DNSName: name}
		if _, err := api.Verify(asServer); err != nil {
			t.Errorf("the API certificate is not valid for %s: %v", name, err)
		}
		if _, err := peer.Identity().leaf.Verify(asServer); err == nil {
			t.Errorf("a peer certificate is valid for %s", name)
		}
	}
	if _, err := a.Verify(api, noon); !errors.Is(err, ErrNotOurs) {
		t.Errorf("joining and renewal: got %v, want ErrNotOurs", err)
	}
	if _, err := peer.Identify(api); !errors.Is(err, ErrNotOurs) {
		t.Errorf("peer port: got %v, want ErrNotOurs", err)
	}
	if _, err := a.SignServer(public, nil, noon); !errors.Is(err, ErrBadRequest) {
		t.Errorf("no names: got %v, want ErrBadRequest", err)
	}
}
