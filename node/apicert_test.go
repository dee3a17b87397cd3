package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// awaitCertificate waits until a node serves a certificate from the cluster's CA that is valid
// for name until the given time.
func awaitCertificate(t *testing.T, n *nodetest.Node, name string, until time.Time) {
	t.Helper()
	ca, err := x509.ParseCertificate(n.Cluster().Authority().Certificate())
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: name, Time: func() time.Time { return until }}
	config.RootCAs.AddCert(ca)
	testenv.Eventually(t, "a certificate for "+name, func() error {
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: testenv.Timeout}, "tcp", n.APIAddr().String(), config)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func TestNonVoterGetsAndKeepsAnAPICertificate(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	voter, standby, now := c.Nodes[0], c.Nodes[1], time.Now()
	awaitCertificate(t, standby, "node-2", now)

	standby.Stop()
	standby.Config.TLSNames = []string{"Balancer.example", "2001:db8::0:1"}
	standby.Start()
	awaitCertificate(t, standby, "2001:db8::1", now)

	standby.Stop()
	voter.Stop()
	standby.Start()
	awaitCertificate(t, standby, "balancer.example", now)
}

func TestAPICertificateIsRenewedOrReplaced(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	n := nodetest.Start(t, 1).Nodes[0]
	awaitCertificate(t, n, "127.0.0.1", time.Now())

	n.Stop()
	n.Clock.Skew(21 * day)
	n.Start()
	awaitCertificate(t, n, "localhost", time.Now().Add(40*day))

	n.Stop()
	if err := os.WriteFile(filepath.Join(n.Config.DataDir, "api.key"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Start()
	awaitCertificate(t, n, "localhost", time.Now())
}

func TestEveryNodeLearnsWhenATokenWasUsed(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	admin := c.Client(c.Nodes[0])
	defer admin.Close()
	create := func(kind string) *wire.NewToken {
		token, err := admin.CreateToken(t.Context(), wire.TokenRequest{Kind: kind, Scopes: []string{wire.ScopeDeploy}})
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	token, key, guessed, unused := create(wire.KindAPI), create(wire.KindAWSKey), create(wire.KindAWSKey), create(wire.KindAPI)
	testenv.Eventually(t, "the second node knows the tokens", func() error {
		if c.Nodes[1].Cluster().View().Token(state.TokenID(unused.ID)) == nil {
			return os.ErrNotExist
		}
		return nil
	})
	awaitCall(t, c.Nodes[1], sigv4test.Signer{ID: guessed.ID, Secret: "wrong"}, http.StatusForbidden)
	awaitCall(t, c.Nodes[1], sigv4test.Signer{ID: key.ID, Secret: key.Secret}, http.StatusNotFound)
	cfg := client.DefaultConfig()
	cfg.Addresses, cfg.Token = []string{"https://" + c.Nodes[1].APIAddr().String()}, token.Secret
	user, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	testenv.Eventually(t, "a request over TLS, with only the token", func() error {
		_, err := user.Apps(t.Context())
		return err
	})
	testenv.Eventually(t, "the first node lists the uses", func() error {
		tokens, err := admin.Tokens(t.Context())
		for _, k := range tokens {
			if never := k.ID == guessed.ID || k.ID == unused.ID; k.Kind != wire.KindJoin && k.LastUsed.IsZero() != never {
				return fmt.Errorf("%s token %s was last used at %v", k.Kind, k.ID, k.LastUsed)
			}
		}
		return err
	})
}
