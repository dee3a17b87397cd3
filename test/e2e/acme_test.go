package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// writeCertificate writes a certificate that the test network trusts.
func writeCertificate(t *testing.T, world *testnet.Net, name string) (certFile, keyFile string) {
	t.Helper()
	dir, pair := t.TempDir(), world.TLS(name).Certificates[0]
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err := errors.Join(err,
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}), 0o600),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	return certFile, keyFile
}

// startPebble runs Let's Encrypt's test CA at ca.example.com and returns its root. Its
// certificates last 15 s, and it validates every order.
func startPebble(t *testing.T, world *testnet.Net) *x509.CertPool {
	t.Helper()
	world.SetDNS("ca.example.com", "A "+testnet.Public)
	cert, key := writeCertificate(t, world, "ca.example.com")
	cmd := exec.Command(testenv.Program(t, "pebble"), "-config", "/dev/stdin", "-dnsserver", testnet.NameServer+":53")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(`{"pebble": {"listenAddress": "%s:443", "managementListenAddress": "%[1]s:444",
		"certificate": %q, "privateKey": %q, "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": 15}}`, testnet.Public, cert, key))
	cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"}
	var log strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := startProcess(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(cmd.Process.Kill(), cmd.Wait()); t.Failed() {
			t.Logf("pebble: %v\n%s", err, log.String()[max(0, log.Len()-4096):])
		}
	})
	roots := x509.NewCertPool()
	testenv.Eventually(t, "Pebble is up", func() error {
		resp, err := http.Get("https://ca.example.com:444/roots/0")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		root, err := io.ReadAll(resp.Body)
		roots.AppendCertsFromPEM(root)
		return errors.Join(err, get("https://ca.example.com/dir"))
	})
	return roots
}

// servedSerial returns the serial number of the certificate at an address. It ignores
// expiry, which comes within seconds.
func servedSerial(address, domain string, roots *x509.CertPool) (string, error) {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: testenv.Timeout}, "tcp", address, &tls.Config{ServerName: domain, InsecureSkipVerify: true})
	if err != nil {
		return "", err
	}
	defer conn.Close()
	chain, intermediates := conn.ConnectionState().PeerCertificates, x509.NewCertPool()
	intermediates.AddCert(chain[len(chain)-1])
	_, err = chain[0].Verify(x509.VerifyOptions{DNSName: domain, Roots: roots, Intermediates: intermediates, CurrentTime: chain[0].NotAfter})
	return chain[0].SerialNumber.String(), err
}

func TestIntegrationCertificatesAreIssuedAndRenewed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	world := testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin))
	if world == nil {
		return
	}
	roots := startPebble(t, world)
	// Each port has its own address, so a DNS record selects a node and a type of challenge.
	plain := func(i int) string { return fmt.Sprint("127.0.1.", i+1) }
	secure := func(i int) string { return fmt.Sprint("127.0.2.", i+1) }
	c := newClusterWith(t, 3, func(i int) []string {
		return []string{"--http", plain(i) + ":80", "--https", secure(i) + ":443", "--acme", "https://ca.example.com/dir", "--apps-domain", "apps.example.com"}
	})
	cli := func(args ...string) (string, error) { return covey(append(args, "--data-dir", c.up()[0].dir)...) }
	seen := map[string]bool{}
	awaitNew := func(domain string) {
		t.Helper()
		testenv.Within(t, 2*testenv.Timeout, "all nodes serve a new certificate for "+domain, func() error {
			var serials []string
			for _, n := range c.up() {
				if serial, err := servedSerial(secure(slices.Index(c.nodes, n))+":443", domain, roots); err == nil && !seen[serial] {
					serials = append(serials, serial)
				}
			}
			if len(serials) == len(c.up()) && slices.Min(serials) == slices.Max(serials) {
				seen[serials[0]] = true
				return nil
			}
			// After a failed order, the cluster would wait minutes before it tries again.
			domains, err := c.once(c.up()[0]).Domains(t.Context())
			for _, d := range domains {
				if d.Name == domain && d.Problem != "" {
					t.Log(d.Problem)
					_, err = cli("domain", "renew", domain)
				}
			}
			return errors.Join(err, fmt.Errorf("new serials %v, domains %+v", serials, domains))
		})
	}

	// The first node leads, so other nodes answer the challenges.
	world.SetDNS("shop.apps.example.com", "A "+plain(1))
	for _, command := range []string{"trigger create shop/hello --route /hello --auth public --set responseBody=hi", "domain create tls.example.com"} {
		testenv.Poll(t, func() error { _, err := cli(strings.Fields(command)...); return err })
	}
	awaitNew("shop.apps.example.com") // the route has created this domain
	shell(t, `test "$(curl -fsSLk --connect-to :443:$1:443 http://shop.apps.example.com/hello)" = hi`, secure(2))
	testenv.Eventually(t, "status reports the domain without a DNS record", func() error {
		s, err := c.status(c.nodes[2])
		if err == nil && !strings.Contains(fmt.Sprint(s.Warnings), "domain tls.example.com: cannot get a certificate") {
			err = fmt.Errorf("warnings: %q", s.Warnings)
		}
		return err
	})
	world.SetDNS("tls.example.com", "A "+secure(2))
	awaitNew("tls.example.com")
	awaitNew("shop.apps.example.com") // renewed without being asked

	c.awaitHealthy(3, formTime)
	c.leader().kill()
	c.awaitHealthy(3, formTime)
	survivor := slices.Index(c.nodes, c.up()[0])
	world.SetDNS("shop.apps.example.com", "A "+plain(survivor))
	serial, err := servedSerial(secure(survivor)+":443", "shop.apps.example.com", roots)
	if seen[serial] = true; err != nil {
		t.Fatal(err)
	}
	awaitNew("shop.apps.example.com") // by the new leader
}
