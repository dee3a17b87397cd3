package cabundle

import (
	"bytes"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestPathsAreThoseOfGo(t *testing.T) {
	t.Parallel()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "src/crypto/x509/root_linux.go"))
	if err != nil {
		t.Fatal(err)
	}
	if want := regexp.MustCompile(`/etc/[\w/-]+\.(crt|pem)`).FindAllString(string(source), -1); !slices.Equal(Paths(), want) {
		t.Errorf("got %q, want %q", Paths(), want)
	}
}

func TestReadAddsTheNamedCertificatesOnceAndNoKey(t *testing.T) {
	block := func(kind, content string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte(content)}))
	}
	first, second := block("CERTIFICATE", "first"), block("CERTIFICATE", "second")
	dir := testenv.Tree(t, map[string]string{"ca.pem": block("PRIVATE KEY", "secret") + first, "certs/a": first, "certs/b": "# a comment\n" + second})
	t.Setenv("SSL_CERT_FILE", "")
	t.Setenv("SSL_CERT_DIR", "")
	machine := Read()
	t.Setenv("SSL_CERT_FILE", dir+"/ca.pem")
	t.Setenv("SSL_CERT_DIR", dir+"/missing:"+dir+"/certs")
	if added, ok := bytes.CutPrefix(Read(), machine); !ok || string(added) != first+second {
		t.Errorf("it has added %.500q", added)
	}
}
