package httpserver

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/covey-dev/covey/internal/textfile"
)

// ReloadingTLS returns a configuration that serves the certificate in the given PEM files.
// It rereads them for a handshake, at most once a second. While they are invalid, as they
// are halfway through a renewal, it keeps the previous certificate.
func ReloadingTLS(certFile, keyFile string, log zerolog.Logger) (*tls.Config, error) {
	var current atomic.Pointer[tls.Certificate]
	load := func() error {
		cert, err := loadKeyPair(certFile, keyFile)
		if err != nil {
			return fmt.Errorf("load --tls-cert %s and --tls-key %s: %w", certFile, keyFile, err)
		}
		if old := current.Swap(&cert); old != nil && !old.Leaf.Equal(cert.Leaf) {
			log.Info().Time("expires", cert.Leaf.NotAfter).Msg("api certificate reloaded")
		}
		return nil
	}
	if err := load(); err != nil {
		return nil, err
	}
	reload := &rate.Sometimes{Interval: time.Second}
	failing := false
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		reload.Do(func() {
			err := load()
			if err != nil && !failing {
				log.Warn().Err(err).Msg("keeping the previous api certificate")
			}
			failing = err != nil
		})
		return current.Load(), nil
	}}, nil
}

// loadKeyPair is [tls.LoadX509KeyPair], which would skip a certificate that follows a byte order mark.
func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	chain, err := textfile.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := textfile.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, key)
}
