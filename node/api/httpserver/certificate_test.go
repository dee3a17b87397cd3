package httpserver

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/test/testenv"
)

func TestRenewedCertificateIsServedOnceItsKeyMatches(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		dir := t.TempDir()
		cert, key := filepath.Join(dir, "cert"), filepath.Join(dir, "key")
		issue := func(serial int64, keyFile string) {
			public, private, _ := ed25519.GenerateKey(nil)
			template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
			der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
			keyDER, _ := x509.MarshalPKCS8PrivateKey(private)
			if err := errors.Join(err,
				os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600),
				os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600),
			); err != nil {
				t.Fatal(err)
			}
		}
		issue(1, key)
		cfg, err := ReloadingTLS(cert, key, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		for i, keyFile := range []string{key + ".elsewhere", key} {
			issue(2, keyFile)
			time.Sleep(time.Second)
			if got, _ := cfg.GetCertificate(nil); got.Leaf.SerialNumber.Int64() != int64(i+1) {
				t.Errorf("serves certificate %v, want %d", got.Leaf.SerialNumber, i+1)
			}
		}
	})
}
