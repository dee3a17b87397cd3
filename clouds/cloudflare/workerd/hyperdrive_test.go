package workerd

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// sslServer returns the address of a server that answers PostgreSQL's SSLRequest. Without a config, it declines.
func sslServer(t *testing.T, config *tls.Config) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = io.CopyN(io.Discard, conn, 8) // the client reports all errors
			if config == nil {
				_, _ = io.WriteString(conn, "N")
			} else {
				_, _ = io.WriteString(conn, "S")
				_ = tls.Server(conn, config).Handshake()
			}
			_ = conn.Close()
		}
	})
	return listener.Addr().String()
}

func TestHyperdriveVerifiesTheServerUnlessTheURLOptsOut(t *testing.T) {
	t.Parallel()
	certified := httptest.NewTLSServer(nil) // only for its certificate
	certified.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certified.Certificate().Raw}))
	secure := "postgres://" + sslServer(t, &tls.Config{Certificates: certified.TLS.Certificates})
	misnamed := strings.Replace(secure, "127.0.0.1", "localhost", 1)
	plain := sslServer(t, nil)
	for url, want := range map[string]string{
		secure:                                       "sslrootcert=SECRET",
		secure + "?sslmode=require":                  "sslmode=no-verify",
		secure + "?sslmode=prefer":                   "failed to verify",
		secure + "?sslmode=off":                      "want verify-full",
		secure + "?sslrootcert=ca.pem":               "must name a secret",
		misnamed + "?sslrootcert=CA":                 "not localhost",
		secure + "?sslrootcert=CA":                   "<nil>",
		secure + "?sslmode=no-verify":                "<nil>",
		"postgres://" + plain:                        "sslmode=disable",
		"postgres://" + plain + "?sslmode=no-verify": "no TLS",
		"postgres://" + plain + "?sslmode=disable":   "<nil>",
		"mysql://" + plain:                           "sslmode=disable",
		"mysql://" + plain + "?sslmode=disable":      "<nil>",
	} {
		db, err := parseDatabase("DB", map[string]string{"DB": url, "CA": ca})
		var conn net.Conn
		if err == nil {
			conn, err = db.dial()
		}
		if err == nil {
			_ = conn.Close()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", url, err, want)
		}
	}
}
