package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/cabundle"
	"github.com/covey-dev/covey/test/testenv"
)

// asOnFedora runs a program in a mount namespace whose /etc has the layout of Fedora 44. Its bundle has only
// one path, and OpenSSL's settings have an option that only Red Hat's build knows.
const asOnFedora = `#!/bin/sh
exec unshare --mount sh -ec 'mount -t tmpfs none %[1]s; mkdir %[1]s/upper %[1]s/work
	mount -t overlay none -o lowerdir=/etc,upperdir=%[1]s/upper,workdir=%[1]s/work /etc
	mkdir -p /etc/pki/ca-trust/extracted/pem /etc/pki/tls/certs
	cp %[2]s /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
	printf "[evp_properties]\nrh-allow-sha1-signatures = no\n" >/etc/pki/tls/openssl.cnf
	rm -r /etc/ssl; mkdir /etc/ssl; ln -s /etc/pki/tls/certs /etc/pki/tls/openssl.cnf /etc/ssl
	exec env -u SSL_CERT_FILE -u SSL_CERT_DIR "$0" "$@"' %[3]s "$@"`

const trustReporter = `import os, ssl
def handler(event, context):
    return {"Authorities": len(ssl.create_default_context().get_ca_certs()), "Settings": os.path.lexists("/etc/ssl/openssl.cnf")}`

func TestIntegrationFunctionsHaveTLSOnFedora(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "skopeo")
	bundle, err := os.ReadFile(cabundle.Path())
	check(t, err)
	archive := filepath.Join(t.TempDir(), "python.tar")
	shell(t, `skopeo copy -q "oci:$1" "oci-archive:$2"`, testenv.Dependency(t, "runtimes")+":python3.13", archive)
	n := newNode(t, "node-1")
	n.bin = filepath.Join(t.TempDir(), "covey")
	shell(t, `printf '%s\n' "$2" >"$1"; chmod 755 "$1"`, n.bin, fmt.Sprintf(asOnFedora, t.TempDir(), cabundle.Path(), coveyBin))
	n.start("--init", "--runtimes", "python,managed")
	o := operator{t, n.dir}
	authorities := map[string]int{}
	for _, runtime := range []string{"python", "python3.13"} {
		managed := runtime != "python"
		if managed {
			o.do("runtime install %s --from %s", runtime, archive)
		}
		o.do("deploy trust %s --runtime %s --set startTimeout=2m --timeout 1m", folder(t, "main.py", trustReporter), runtime)
		var got struct {
			Authorities int
			Settings    bool
		}
		check(t, json.Unmarshal([]byte(o.do("invoke trust")), &got))
		if authorities[runtime] = got.Authorities; got.Settings == managed {
			t.Errorf("%s sees the node's OpenSSL settings: %t", runtime, got.Settings)
		}
	}
	machine := map[string]bool{} // a bundle may repeat a certificate
	for _, certificate := range strings.Split(string(bundle), "-----BEGIN CERTIFICATE-----")[1:] {
		encoded, _, _ := strings.Cut(certificate, "-----")
		machine[encoded] = true
	}
	if want := len(machine) + 1; authorities["python"] != want || authorities["python3.13"] != want {
		t.Errorf("they trust %v authorities, want the machine's %d and the node's", authorities, len(machine))
	}
}
