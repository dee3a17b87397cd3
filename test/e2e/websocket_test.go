package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationImportedWebSocketAPI runs a chat whose clients are on different nodes, and whose handlers use boto3.
func TestIntegrationImportedWebSocketAPI(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	testenv.Program(t, systemNode)
	testenv.Program(t, awsPython)
	libraries := testenv.Dependency(t, "api-gateway")
	boto3 := testenv.Dependency(t, "dynamodb-python")
	t.Parallel()
	c := newCluster(t, 2)
	importWithIntegrations(t, c, "chat", libraries, boto3)
	ctx, cancel := context.WithTimeout(t.Context(), 10*testenv.Timeout)
	defer cancel()
	dial := func(n *node, user string) (*websocket.Conn, *http.Response, error) {
		return websocket.Dial(ctx, n.url()+"/app/chat/?user="+user, &websocket.DialOptions{HTTPClient: webClient()})
	}
	join := func(n *node, user string) (conn *websocket.Conn) {
		testenv.Poll(t, func() (err error) { // the first calls start instances, and may outlast a handshake
			conn, _, err = dial(n, user)
			return err
		})
		t.Cleanup(func() { _ = conn.CloseNow() })
		return conn
	}
	hear := func(conn *websocket.Conn, want string) error {
		_, got, err := conn.Read(ctx)
		check(t, err)
		if !strings.Contains(string(got), want) {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	}
	ask := func(conn *websocket.Conn, message, want string) error {
		check(t, conn.Write(ctx, websocket.MessageText, []byte(message)))
		return hear(conn, want)
	}
	ann, bob := join(c.nodes[0], "ann"), join(c.nodes[1], "bob")
	if _, resp, err := dial(c.nodes[0], "mallory"); resp == nil || resp.StatusCode != http.StatusForbidden {
		t.Errorf("a denied user gets %v", err)
	}
	check(t, ask(ann, `{"action": "say", "text": "hello"}`, "ann to 2: hello"))
	check(t, hear(bob, "ann to 2: hello"))
	check(t, ask(bob, `{"action": "say"}`, "Bad request body"))
	check(t, ask(bob, `{"action": "whisper"}`, "whisper may not push"))
	for _, unrouted := range []string{`{"action": "$disconnect"}`, `{"action": "constructor"}`, `{"action": `, "hello"} {
		check(t, ask(bob, unrouted, "Forbidden"))
	}
	check(t, bob.Close(websocket.StatusNormalClosure, ""))
	testenv.Poll(t, func() error { return ask(ann, `{"action": "say", "text": "alone"}`, "ann to 1: alone") })
}
