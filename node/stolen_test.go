package node_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/gossip"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// loot is a copy of a voter's data directory.
type loot struct {
	*testing.T
	dir   string
	creds *pki.Credentials
}

func (t loot) must(_ any, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// steal copies a node's disk. The node goes on running.
func steal(t *testing.T, n *nodetest.Node) loot {
	th := loot{T: t, dir: filepath.Join(t.TempDir(), "stolen")}
	n.Stop()
	th.must(nil, os.CopyFS(th.dir, os.DirFS(n.Config.DataDir)))
	n.Start()
	creds, err := pki.OpenCredentials(filepath.Join(th.dir, "keys"))
	th.must(nil, err)
	th.creds = creds
	return th
}

func (t loot) read(dir, name string) string {
	text, err := os.ReadFile(filepath.Join(dir, name))
	t.must(nil, err)
	return strings.TrimSpace(string(text))
}

// forge signs a peer certificate for a new key. An empty id stands for the key's own.
func (t loot) forge(id state.NodeID) tls.Certificate {
	key, err := pki.NewKey()
	t.must(nil, err)
	if id == "" {
		id, _ = pki.DeriveNodeID(&key.PublicKey)
	}
	csr, _ := pki.NewRequest(key, id)
	der, err := t.creds.Authority().Sign(csr, id, time.Now())
	t.must(nil, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// connects reports whether a node's gRPC server, which speaks first, talks to the holder of a certificate.
func connects(n *nodetest.Node, cert tls.Certificate) bool {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: testenv.Timeout}, "tcp", n.Cluster().PeerAddress(), &tls.Config{
		InsecureSkipVerify: true, NextProtos: []string{"covey-rpc"},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil },
	})
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// poseAsNodes fails the test if any certificate of the thief gets into a node.
func (t loot) poseAsNodes(nodes []*nodetest.Node) {
	t.Helper()
	for i, n := range nodes {
		for name, cert := range map[string]tls.Certificate{
			"the deleted node": t.creds.TLS(time.Now).Certificates[0],
			"an invented node": t.forge(""),
			"a member":         t.forge(nodes[(i+1)%len(nodes)].Cluster().ID()),
		} {
			if connects(n, cert) {
				t.Errorf("%s admits the thief as %s", n.Config.Name, name)
			}
		}
	}
}

// poseAsAPI reports whether the holder of a token sends it to the thief. extra are public certificates.
func (t loot) poseAsAPI(token string, extra ...[]byte) (fooled bool) {
	key, _ := pki.NewKey()
	public, _ := x509.MarshalPKIXPublicKey(key.Public())
	leaf, err := t.creds.Authority().SignServer(public, []string{"127.0.0.1"}, time.Now())
	t.must(nil, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: slices.Concat([][]byte{leaf}, t.creds.Authority().Chain(), extra), PrivateKey: key}}}
	server.StartTLS()
	defer server.Close()
	return overTLS(t.Context(), server.Listener.Addr(), token, listApps) == nil
}

// gossips reports whether a node answers a probe under the stolen gossip key.
func (t loot) gossips(n *nodetest.Node) bool {
	g, err := gossip.New(gossip.Config{
		ID: n.Cluster().ID(), Boot: 99, Cluster: n.Cluster().ClusterID(), Key: t.creds.GossipKey(), Bind: loopback.Address(t),
		Meta: &clusterpb.GossipMeta{}, Admit: func(state.NodeID) error { return nil },
		Known: func() map[state.NodeID][]string { return nil }, Timings: cluster.FastTimings().Gossip,
	})
	t.must(nil, err)
	defer g.Close()
	return g.Ping(n.Cluster().GossipAddress()) == nil
}

// overTLS makes a request on a new connection, without retries, and trusts only the CA that the token names.
func overTLS(ctx context.Context, api net.Addr, token string, request func(context.Context, *client.Client) error) error {
	cfg := client.DefaultConfig()
	cfg.Addresses, cfg.Token, cfg.MaxAttempts = []string{"https://" + api.String()}, token, 1
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer cl.Close()
	return request(ctx, cl)
}

func listApps(ctx context.Context, cl *client.Client) error {
	_, err := cl.Apps(ctx)
	return err
}

func callEcho(ctx context.Context, cl *client.Client) error {
	_, err := cl.Invoke(ctx, &client.Call{Function: "echo", Body: []byte("hi")})
	return err
}

// rotateUnderLoad takes both steps while a client calls a function, and replaces its token in between.
// It returns the new token and the certificates that the nodes presented in between.
func rotateUnderLoad(t loot, c *nodetest.Cluster, nodes []*nodetest.Node, between func()) (token string, chain [][]byte) {
	admin := c.Client(nodes...)
	defer admin.Close()
	var mu sync.Mutex // held during a call
	token = c.Token
	call := func() {
		mu.Lock()
		defer mu.Unlock()
		for _, n := range nodes {
			if err := overTLS(t.Context(), n.APIAddr(), token, callEcho); err != nil {
				t.Errorf("call through %s: %v", n.Config.Name, err)
			}
		}
	}
	load, stop := context.WithCancel(t.Context())
	var calling sync.WaitGroup
	defer func() { stop(); calling.Wait() }()
	calling.Go(func() {
		for backoff.Sleep(load, 20*time.Millisecond) {
			call()
		}
	})

	if _, err := admin.RotateCA(t.Context(), wire.CARotationRequest{Finish: true}); !errors.Is(err, client.ErrConflict) {
		t.Errorf("finish before the beginning: %v", err)
	}
	var begun *wire.CARotation
	testenv.Eventually(t.T, "begin the rotation", func() (err error) {
		if begun, err = admin.RotateCA(t.Context(), wire.CARotationRequest{}); err == nil && len(begun.Behind) > 0 {
			err = fmt.Errorf("%v are behind", begun.Behind)
		}
		return err
	})
	if begun.Finished || !slices.ContainsFunc(begun.Tokens, func(k wire.Token) bool { return k.Description == "temporary" }) {
		t.Errorf("after the first step: %+v", begun)
	}
	awaitStatus(t.T, admin, "report the rotation", func(s *wire.Status) bool { return strings.Contains(fmt.Sprint(s.Warnings), "ca rotate --finish") })
	call()
	updated, err := admin.CreateToken(t.Context(), wire.TokenRequest{Scopes: []string{wire.ScopeAdmin}})
	t.must(nil, err)
	mu.Lock()
	token, chain = updated.Secret, nodes[0].Cluster().Authority().Chain()
	mu.Unlock()
	call()
	between()
	testenv.Eventually(t.T, "finish the rotation", func() error {
		done, err := admin.RotateCA(t.Context(), wire.CARotationRequest{Finish: true})
		if err == nil && (!done.Finished || len(done.Behind) > 0 || slices.ContainsFunc(done.Tokens, func(k wire.Token) bool { return k.ID == updated.ID })) {
			err = fmt.Errorf("after the second step: %+v", done)
		}
		return err
	})
	call()
	return token, chain
}

// It follows docs/guides/stolen-machine.md.
func TestStolenVoterIsLockedOut(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	victim, rest := c.Nodes[0], slices.Clone(c.Nodes[1:])
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	th, joinToken := steal(t, victim), c.JoinToken()
	c.AwaitVoters(3)
	member, err := pki.OpenCredentials(filepath.Join(rest[1].Config.DataDir, "keys"))
	th.must(nil, err)
	testenv.Eventually(t, "use the stolen keys", func() error {
		if !connects(rest[0], th.creds.TLS(time.Now).Certificates[0]) || !th.gossips(rest[0]) || !th.poseAsAPI(c.Token) {
			return errors.New("they do not work")
		}
		return nil
	})

	admin := c.Client(rest...)
	defer admin.Close()
	testenv.Eventually(t, "delete the node", func() error { return admin.ExpelNode(t.Context(), victim.Config.Name, nil) })
	if err := victim.AwaitExit(); !errors.Is(err, cluster.ErrRemoved) {
		t.Errorf("the deleted node ended with %v", err)
	}
	th.poseAsNodes(rest)
	testenv.Eventually(t, "settle the votes", func() error {
		s, err := admin.Status(t.Context())
		if err != nil {
			return err
		}
		return nodetest.CheckVoters(s, 1)
	})
	tokens, err := admin.Tokens(t.Context())
	th.must(nil, err)
	temporary, err := admin.CreateToken(t.Context(), wire.TokenRequest{Scopes: []string{wire.ScopeAdmin}, Description: "temporary"})
	th.must(nil, err)
	c.Token = temporary.Secret
	admin = c.Client(rest...)
	defer admin.Close()
	for _, k := range tokens {
		th.must(nil, admin.RevokeToken(t.Context(), k.ID))
	}
	early := c.JoinToken()
	updated, chain := rotateUnderLoad(th, c, rest, func() {
		cfg := cluster.DefaultConfig()
		cfg.DataDir, cfg.Peer.Bind = t.TempDir(), loopback.Address(t)
		th.must(nil, cluster.Join(t.Context(), cfg, early)) // but it never starts
		if _, err := admin.RotateCA(t.Context(), wire.CARotationRequest{Finish: true}); !errors.Is(err, client.ErrConflict) {
			t.Errorf("finish while a node is down: %v", err)
		}
		joined, err := pki.OpenCredentials(filepath.Join(cfg.DataDir, "keys"))
		th.must(nil, err)
		th.must(nil, admin.ExpelNode(t.Context(), string(joined.Identity().Node()), nil))
	})
	th.must(admin.RotateKey(t.Context()))
	th.must(nil, admin.PutSecret(t.Context(), "default", "NEW", []byte("value")))

	th.poseAsNodes(rest)
	if connects(rest[0], member.TLS(time.Now).Certificates[0]) {
		t.Error("a node admits a member's certificate from the old CA")
	}
	if th.poseAsAPI(updated, chain...) {
		t.Error("the thief poses as the API to an updated client")
	}
	th.failToUseTheCopy(rest, joinToken)
	testenv.Eventually(t, "retire the gossip key, and update the local tokens", func() error {
		for _, n := range rest {
			if th.gossips(n) || !n.Cluster().Alive(rest[0].Cluster().ID()) || !n.Cluster().Alive(rest[1].Cluster().ID()) {
				return fmt.Errorf("%s gossips with the thief, or not with its peer", n.Config.Name)
			}
			if err := overTLS(t.Context(), n.APIAddr(), th.read(n.Config.DataDir, node.LocalTokenFile), listApps); err != nil {
				return err
			}
		}
		return nil
	})
	th.must(nil, admin.PutSecret(t.Context(), "default", "LAST", []byte("value")))
}

// failToUseTheCopy tries the stolen sealing key and tokens, and runs the copy as a node.
func (t loot) failToUseTheCopy(nodes []*nodetest.Node, joinToken string) {
	var backup bytes.Buffer
	view, err := nodes[0].Cluster().Backup(t.Context(), &backup)
	t.must(nil, err)
	current, err := pki.OpenCredentials(filepath.Join(nodes[0].Config.DataDir, "keys"))
	t.must(nil, err)
	if bytes.Contains(backup.Bytes(), current.GossipKey()) || len(view.SealedValues()) == 0 {
		t.Error("the state has the gossip key, or no secret")
	}
	for _, sealed := range view.SealedValues() {
		if _, err := t.creds.KEK().Unseal(sealed.GetName(), sealed.GetValue()); err == nil {
			t.Errorf("the stolen key opens %s", sealed.GetName())
		}
	}
	for _, file := range []string{node.AdminTokenFile, node.LocalTokenFile} {
		cfg := client.DefaultConfig()
		cfg.Addresses, cfg.Token = []string{nodes[0].APIAddr().String()}, t.read(t.dir, file)
		cl, err := client.New(cfg)
		t.must(nil, err)
		if err := cl.PutSecret(t.Context(), "default", "NEW", []byte("forged")); !errors.Is(err, client.ErrDenied) {
			t.Errorf("write with %s: %v", file, err)
		}
		cl.Close()
	}

	cfg := cluster.DefaultConfig()
	cfg.DataDir, cfg.Timings, cfg.Exit = t.TempDir(), cluster.FastTimings(), func(error) {}
	cfg.Peer.Bind, cfg.Gossip.Bind, cfg.Disk.Reserve = loopback.Address(t), loopback.Address(t), 0
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	token, err := pki.ParseJoinToken(joinToken)
	t.must(nil, err)
	token.CAHash, token.Addresses = current.Authority().Hash(), []string{nodes[0].Cluster().PeerAddress()}
	if err := cluster.Join(ctx, cfg, token.String()); !errors.Is(err, cluster.ErrBadCredential) {
		t.Errorf("join with an old token: %v", err)
	}
	cfg.DataDir = t.dir
	copied, err := cluster.Open(cfg)
	if errors.Is(err, cluster.ErrRemoved) {
		return // unless the members are slow to answer, it does not even start
	}
	t.must(nil, err)
	defer copied.Close()
	index := copied.View().Index()
	if err := copied.Run(ctx); !errors.Is(err, cluster.ErrRemoved) || copied.View().Index() != index {
		t.Errorf("the copy went from index %d to %d, and ended with %v", index, copied.View().Index(), err)
	}
}
