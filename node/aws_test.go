package node_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
)

// awsCaller sends signed requests to one service of one node.
type awsCaller struct {
	t      *testing.T
	node   *nodetest.Node
	signer sigv4test.Signer
}

// newAWSCaller creates an access key that is limited to an app, with the invoke scope and any others.
func newAWSCaller(t *testing.T, cl *client.Client, n *nodetest.Node, service, app string, scopes ...string) awsCaller {
	t.Helper()
	key, err := cl.CreateToken(t.Context(), wire.TokenRequest{Kind: wire.KindAWSKey, Scopes: append(scopes, "invoke"), App: app})
	if err != nil {
		t.Fatal(err)
	}
	return awsCaller{t, n, sigv4test.Signer{ID: key.ID, Secret: key.Secret, Service: service}}
}

// do returns the status and the body of the response. header has names and values in turn.
func (a awsCaller) do(method, path, body string, header ...string) (int, string) {
	a.t.Helper()
	r, err := http.NewRequestWithContext(a.t.Context(), method, "http://"+a.node.Config.API+path, strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	r.Close = true
	a.signer.Sign(r, []byte(body))
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		a.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		a.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
