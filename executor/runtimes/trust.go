package runtimes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/cabundle"
)

// A base gets the node's certificates, and nothing else of the node's /etc/ssl. OpenSSL's settings there
// suit only the node's own build of it: Fedora's have an option for which every other build refuses to start.

const (
	// certDir is where OpenSSL, GnuTLS and Go look for a base's authorities if no variable names them.
	certDir = "/etc/ssl/certs"
	// baseBundle is the file that every base gets.
	baseBundle = certDir + "/ca-certificates.crt"
	// The distributions' own builds of Java read these.
	debianJavaStore, fedoraJavaStore = certDir + "/java/cacerts", "/etc/pki/ca-trust/extracted/java/cacerts"
)

// trustEnvironment returns the variables that make programs trust a bundle, if there is one.
// Node.js and many Python libraries would otherwise trust only their own list.
func trustEnvironment(bundle string) map[string]string {
	if bundle == "" {
		return nil
	}
	return map[string]string{"SSL_CERT_FILE": bundle, "REQUESTS_CA_BUNDLE": bundle, "NODE_OPTIONS": "--use-openssl-ca"}
}

// bundle returns the file in which the toolchain's processes find the node's authorities, or "".
func (t toolchain) bundle() string {
	if t.base == "" {
		return cabundle.Path()
	}
	return sandbox.BaseDir + baseBundle // a base without a system of its own has the node's /etc
}

// replaceTrust makes the node's authorities the only ones of a base. The node's own changes with each start.
func (p *Pool) replaceTrust(t toolchain) error {
	root, err := os.OpenRoot(t.base)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := clearCertDir(root); err != nil {
		return err
	}
	if err := replaceFile(root, baseBundle, p.cfg.Authorities); err != nil {
		return err
	}
	// The files of other distributions are mostly links to one of them, which the root may refuse to follow.
	has := func(path string) bool {
		_, err := root.Lstat(baseName(path))
		return err == nil
	}
	others := map[string][]byte{}
	for _, path := range cabundle.Paths() {
		if path != baseBundle && has(path) {
			others[path] = p.cfg.Authorities
		}
	}
	// Adding to Java's own store would take a second format, because that is PKCS #12 from Java 18 on.
	stores := slices.DeleteFunc([]string{debianJavaStore, fedoraJavaStore}, func(path string) bool { return !has(path) })
	if home := t.env["JAVA_HOME"]; home != "" {
		stores = append(stores, home+"/lib/security/cacerts")
	}
	if len(stores) > 0 && p.cfg.JavaTrust != nil {
		store := p.cfg.JavaTrust(p.cfg.Authorities)
		for _, path := range stores {
			others[path] = store
		}
	}
	for path, content := range others {
		if err := replaceFile(root, path, content); err != nil {
			p.log.Warn().Str("path", path).Err(err).Msg("programs that read this file of a runtime will not trust the node's authorities")
		}
	}
	return nil
}

// clearCertDir removes a base's single certificates, which OpenSSL would trust beside the bundle.
func clearCertDir(base *os.Root) error {
	dir := baseName(certDir)
	if info, err := base.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	} else if !info.IsDir() {
		return base.Remove(dir)
	}
	entries, err := fs.ReadDir(base.FS(), filepath.Clean(dir))
	if err != nil {
		return fmt.Errorf("list %s: %w", certDir, err)
	}
	for _, entry := range entries {
		if entry.IsDir() || entry.Name() == filepath.Base(baseBundle) {
			continue
		}
		if err := base.Remove(dir + "/" + entry.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
