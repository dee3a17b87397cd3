package intercept

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha1" //nolint:gosec // the checksum of Java's key store format
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/internal/cabundle"
)

// Authority issues the certificates of intercepted connections. Only this node's instances
// trust it, and its key never leaves the daemon's memory.
type Authority struct {
	key, leafKey *ecdsa.PrivateKey
	root         *x509.Certificate
}

// NewAuthority generates an Authority.
func NewAuthority() (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	leafKey, leafErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(err, leafErr); err != nil {
		return nil, fmt.Errorf("generate keys: %w", err)
	}
	root := certificate("Covey node CA")
	root.IsCA = true
	root.KeyUsage = x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create root certificate: %w", err)
	}
	root, err = x509.ParseCertificate(der)
	return &Authority{key: key, leafKey: leafKey, root: root}, err
}

// certificate returns a template that is valid whatever the machine's clock says.
func certificate(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		NotBefore: time.Unix(1, 0), NotAfter: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC),
	}
}

// TLS returns a configuration that presents a certificate for whichever host the client dialed.
func (a *Authority) TLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		leaf := certificate("Covey")
		leaf.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		leaf.IPAddresses = []net.IP{hello.Conn.LocalAddr().(*net.TCPAddr).IP}
		if hello.ServerName != "" {
			leaf.DNSNames = []string{hello.ServerName}
		}
		der, err := x509.CreateCertificate(rand.Reader, leaf, a.root, a.leafKey.Public(), a.key)
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: a.leafKey}, err
	}}
}

// TrustStores returns copies of a PEM bundle and of Java's trust store that include the
// authority, by their real paths. It skips files that the machine lacks.
func (a *Authority) TrustStores(bundle string) map[string][]byte {
	stores := map[string][]byte{}
	for path, add := range map[string]func([]byte) []byte{
		bundle: func([]byte) []byte { return a.Bundle() }, "/etc/ssl/certs/java/cacerts": a.addToJKS, "/etc/pki/java/cacerts": a.addToJKS,
	} {
		path, _ = filepath.EvalSymlinks(path)
		if content, err := os.ReadFile(path); err == nil {
			stores[path] = add(content)
		}
	}
	return stores
}

// Bundle returns the authority and those that the node trusts, in PEM.
func (a *Authority) Bundle() []byte { return a.addToPEM(cabundle.Read()) }

func (a *Authority) addToPEM(bundle []byte) []byte {
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.root.Raw}), bundle...)
}

// jksHeader starts a Java key store. A count, the entries and a checksum follow.
const jksHeader = "\xfe\xed\xfe\xed\x00\x00\x00\x02"

// JavaStore returns a key store with the authority and the certificates of a PEM bundle.
func (a *Authority) JavaStore(bundle []byte) []byte {
	store := append([]byte(jksHeader), make([]byte, 4+sha1.Size)...)
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil { // Java would refuse the whole store
			store = addJKSEntry(store, fmt.Sprint("node-", len(store)), block.Bytes)
		}
	}
	return a.addToJKS(store)
}

func (a *Authority) addToJKS(store []byte) []byte { return addJKSEntry(store, "covey", a.root.Raw) }

// addJKSEntry appends a certificate to a Java key store. It leaves other formats unchanged.
func addJKSEntry(store []byte, alias string, der []byte) []byte {
	if !bytes.HasPrefix(store, []byte(jksHeader)) || len(store) < len(jksHeader)+4+sha1.Size {
		return store
	}
	const trustedCertificate = 2
	order := binary.BigEndian
	count := store[len(jksHeader):]
	order.PutUint32(count, order.Uint32(count)+1)
	store = order.AppendUint32(store[:len(store)-sha1.Size], trustedCertificate)
	store = append(order.AppendUint16(store, uint16(len(alias))), alias...)
	store = append(order.AppendUint64(store, 0), "\x00\x05X.509"...) // its date and type
	store = append(order.AppendUint32(store, uint32(len(der))), der...)
	// The default password in UTF-16, and the format's fixed salt.
	sum := sha1.Sum(append([]byte("\x00c\x00h\x00a\x00n\x00g\x00e\x00i\x00tMighty Aphrodite"), store...)) //nolint:gosec // see above
	return append(store, sum[:]...)
}
