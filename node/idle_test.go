package node_test

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/test/nodetest"
)

func TestIdleConnectionsCloseAfterTheConfiguredTime(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, func(cfg *node.Config) { cfg.IdleTimeout = time.Second })
	conn, err := net.Dial("tcp", c.Nodes[0].APIAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // below the default
	_, _ = io.WriteString(conn, "GET /readyz HTTP/1.1\r\nHost: node\r\n\r\n")
	if answer, err := io.ReadAll(conn); err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 ") {
		t.Errorf("got %q, %v", answer, err)
	}
}
