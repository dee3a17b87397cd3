// Package cabundle finds the certificate authorities of a Linux machine, in the places where Go's
// crypto/x509 does. That package keeps both its list of places and the certificates to itself.
package cabundle

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
)

// Paths returns the files in which the distributions keep their bundle, in the order to try them.
func Paths() []string {
	return []string{
		"/etc/ssl/certs/ca-certificates.crt",                // Debian
		"/etc/pki/tls/certs/ca-bundle.crt",                  // RHEL, and Fedora before 44
		"/etc/ssl/ca-bundle.pem",                            // openSUSE
		"/etc/pki/tls/cacert.pem",                           // OpenELEC
		"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", // Fedora
		"/etc/ssl/cert.pem",                                 // Alpine
	}
}

// Path returns this machine's bundle, or "" if it has none.
func Path() string {
	for _, path := range Paths() {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// Read returns the certificates of [Path], of the file SSL_CERT_FILE and of the directories SSL_CERT_DIR, in PEM.
// It leaves out repetitions, files that it cannot read, and all else that a file holds, such as a private key.
func Read() []byte {
	files := []string{Path(), os.Getenv("SSL_CERT_FILE")}
	for _, dir := range filepath.SplitList(os.Getenv("SSL_CERT_DIR")) {
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			files = append(files, filepath.Join(dir, entry.Name()))
		}
	}
	var bundle []byte
	seen := map[string]bool{}
	for _, file := range slices.Compact(files) {
		content, _ := os.ReadFile(file)
		for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "CERTIFICATE" && !seen[string(block.Bytes)] {
				seen[string(block.Bytes)] = true
				bundle = append(bundle, pem.EncodeToMemory(block)...)
			}
		}
	}
	return bundle
}
