package intercept

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationJavaTrustsTheAuthority(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	keytool, path := testenv.Program(t, "/usr/bin/keytool"), filepath.Join(t.TempDir(), "cacerts")
	a, err := NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, a.TrustStores("")["/etc/ssl/certs/java/cacerts"], 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), keytool, "-list", "-v", "-alias", "covey", "-storepass", "changeit", "-keystore", path).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "CN=Covey node CA") {
		t.Errorf("keytool: %v\n%s", err, out)
	}
}

func TestIntegrationJavaReadsAStoreMadeFromABundle(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	keytool, path := testenv.Program(t, "/usr/bin/keytool"), filepath.Join(t.TempDir(), "cacerts")
	a, err := NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	broken := []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
	if err := os.WriteFile(path, a.JavaStore(a.addToPEM(a.addToPEM(broken))), 0o644); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), keytool, "-list", "-storepass", "changeit", "-keystore", path).CombinedOutput()
	if err != nil || strings.Count(string(out), "trustedCertEntry") != 3 {
		t.Errorf("keytool: %v\n%s", err, out)
	}
}
