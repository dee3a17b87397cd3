package runtimes

import (
	"os"
	"os/exec"
	"testing"
)

func TestABaseGetsTheNodesAuthoritiesAndKeepsItsSettings(t *testing.T) {
	t.Parallel()
	const node, image, absent = "node\n", "image\n", ""
	for name, c := range map[string]struct {
		script string
		want   map[string]string
	}{
		"bare": {"true", map[string]string{baseBundle: node}},
		"Debian": {
			"mkdir -p etc/ssl/certs/java; echo image | tee etc/ssl/openssl.cnf etc/ssl/certs/ca-certificates.crt etc/ssl/certs/1a2b.0 etc/ssl/certs/java/cacerts",
			map[string]string{baseBundle: node, debianJavaStore: "Java " + node, "/etc/ssl/openssl.cnf": image, certDir + "/1a2b.0": absent},
		},
		"Amazon Linux": {
			`mkdir -p etc/ssl etc/pki/tls/certs etc/pki/ca-trust/extracted/pem; ln -s /etc/pki/tls/certs etc/ssl
			echo image | tee etc/pki/tls/openssl.cnf etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
			ln -s /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem etc/pki/tls/certs/ca-bundle.crt`,
			map[string]string{
				baseBundle: node, "/etc/pki/tls/certs/ca-bundle.crt": node, "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem": node, "/etc/pki/tls/openssl.cnf": image,
			},
		},
	} {
		base := t.TempDir()
		if out, err := exec.Command("sh", "-ec", `cd "$0"; `+c.script, base).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		for _, authorities := range []string{"of the previous start\n", node} {
			p := &Pool{cfg: Config{Authorities: []byte(authorities), JavaTrust: func(bundle []byte) []byte { return append([]byte("Java "), bundle...) }}}
			if err := p.replaceTrust(toolchain{base: base}); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		for path, want := range c.want {
			if got, _ := os.ReadFile(base + path); string(got) != want {
				t.Errorf("%s: %s has %q, want %q", name, path, got, want)
			}
		}
	}
}
