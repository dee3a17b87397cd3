package node_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

func TestStuckNodeIsNamedAndAcceptsOnlyItsOwnToken(t *testing.T) {
	t.Parallel()
	s := newTenant(t)
	n := s.cluster.Nodes[0]
	key, err := s.CreateToken(t.Context(), wire.TokenRequest{Kind: wire.KindAWSKey, Description: "test", Scopes: []string{"invoke"}})
	s.must(err)
	local, err := os.ReadFile(filepath.Join(n.Config.DataDir, node.LocalTokenFile))
	s.must(err)
	expect := func(request, token string, status int, text string) {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Config.API+path, nil)
		s.must(err)
		r.Close = true
		if token == key.ID {
			sigv4test.Signer{ID: key.ID, Secret: key.Secret, At: time.Now()}.Sign(r, nil)
		} else {
			r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
		}
		resp, err := http.DefaultClient.Do(r)
		s.must(err)
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(body), text) {
			t.Errorf("%s: got %d %.2000s, want %d with %q", request, resp.StatusCode, body, status, text)
		}
	}
	halt := func(g *raftgroup.Group) {
		testenv.Until(t, "a halt", func() bool {
			_, _, _ = g.ProposeSystem(t.Context(), []byte{0xff})
			return g.Stuck() != nil
		})
	}

	halt(n.Events().Group())
	expect("GET /readyz?verbose", s.cluster.Token, 503, "[-]replicas: it no longer follows the events group")

	halt(n.Cluster().Group())
	const refusal = "cannot tell which credentials are valid"
	for _, request := range []string{"GET /v1/functions", "GET /metrics", "POST /v1/functions/f/invocations", "GET /s3/shop/data/key"} {
		expect(request, s.cluster.Token, 503, refusal)
	}
	expect("POST /2015-03-31/functions/f/invocations", key.ID, 503, refusal)
	expect("GET /v1/status", string(local), 200, "node-1: it no longer follows the cluster's state")
	expect("GET /v1/status", string(local), 200, "waiting for node-1")
}
