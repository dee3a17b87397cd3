package node_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/api/socket"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// chatRoom is the app shop, with WebSocket routes to the program chat. Clients connect to its last node.
type chatRoom struct {
	*client.Client
	cluster *nodetest.Cluster
	entry   *nodetest.Node
	// closed maps the connections whose end the function has seen to their status.
	closed map[string]string
}

func newChatRoom(t *testing.T, nodes int, options ...func(*node.Config)) *chatRoom {
	c := nodetest.Start(t, nodes, options...)
	room := &chatRoom{Client: c.Client(c.Nodes[0]), cluster: c, entry: c.Nodes[nodes-1], closed: map[string]string{}}
	t.Cleanup(room.Close)
	deploy(t, c, "shop/chat", "chat", wire.FunctionSpec{})
	for kind, name := range map[string]string{"queue": "closed", "table": "gates"} {
		if _, err := room.PutSource(t.Context(), "shop", kind, name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	room.route(t, "open", wire.TriggerSpec{Auth: "public", CORS: []string{"https://friend.example"}})
	return room
}

// route adds the route /NAME, and waits until the entry node has it.
func (room *chatRoom) route(t *testing.T, name string, spec wire.TriggerSpec) {
	t.Helper()
	spec.Function = "chat"
	spec.Route = "GET /" + name
	spec.Websocket = true
	if _, err := room.PutTrigger(t.Context(), "shop", name, spec, 0); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the entry node has the route", func() bool { return room.entry.Cluster().View().Trigger("shop", name) != nil })
}

// dial returns the status and the body of a refusal, if there is no connection.
func (room *chatRoom) dial(t *testing.T, target string, header http.Header) (_ *chatter, refusal string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*testenv.Timeout)
	t.Cleanup(cancel)
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	conn, resp, err := websocket.Dial(ctx, "ws://"+room.entry.Config.API+"/app/shop/"+target, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: transport}, HTTPHeader: header, Subprotocols: []string{"other", "chat"},
	})
	if resp == nil {
		t.Fatal(err)
	} else if err != nil {
		body, _ := io.ReadAll(resp.Body) // it is in memory
		return nil, fmt.Sprintf("%d %s", resp.StatusCode, body)
	}
	t.Cleanup(func() { _ = conn.CloseNow() })
	conn.SetReadLimit(socket.MaxMessage)
	c := &chatter{t: t, ctx: ctx, Conn: conn}
	c.id = c.ask("id")
	return c, ""
}

func (room *chatRoom) join(t *testing.T, target string) *chatter {
	t.Helper()
	c, refusal := room.dial(t, target, nil)
	if c == nil {
		t.Fatal(refusal)
	}
	return c
}

// await returns what the function has reported under a key.
func (room *chatRoom) await(t *testing.T, key string) string {
	t.Helper()
	testenv.Poll(t, func() error {
		if room.closed[key] != "" {
			return nil
		}
		received, err := room.Receive(t.Context(), "shop", "closed", wire.ReceiveRequest{WaitMS: 500})
		for _, m := range received {
			key, value, _ := strings.Cut(m.Text, " ")
			room.closed[key] = value
		}
		return errors.Join(err, errors.New("the function has not reported "+key))
	})
	return room.closed[key]
}

// awaitClosed waits until the function has seen the end of a connection.
func (room *chatRoom) awaitClosed(t *testing.T, c *chatter, status websocket.StatusCode) {
	t.Helper()
	if got := room.await(t, c.id); got != fmt.Sprint(int(status)) {
		t.Errorf("the function saw status %s, want %d", got, status)
	}
}

type chatter struct {
	*websocket.Conn
	t   *testing.T
	ctx context.Context
	id  string
}

func (c *chatter) send(text string) {
	c.t.Helper()
	if err := c.Write(c.ctx, websocket.MessageText, []byte(text)); err != nil {
		c.t.Fatal(err)
	}
}

func (c *chatter) next() string {
	c.t.Helper()
	_, message, err := c.Read(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(message)
}

func (c *chatter) ask(text string) string {
	c.t.Helper()
	c.send(text)
	return c.next()
}

func (c *chatter) expectClose(status websocket.StatusCode) {
	c.t.Helper()
	if _, message, err := c.Read(c.ctx); websocket.CloseStatus(err) != status {
		c.t.Errorf("got %.50q, %v; want status %d", message, err, status)
	}
}

func TestWebSocketRouteCallsItsFunction(t *testing.T) {
	t.Parallel()
	room := newChatRoom(t, 1)
	t.Run("messages", func(t *testing.T) { testWebSocketMessages(t, room) })
	t.Run("handshakes", func(t *testing.T) { testWebSocketHandshakes(t, room) })
	t.Run("slow handshake", func(t *testing.T) { testSlowHandshake(t, room) })
	t.Run("changes", func(t *testing.T) { testWebSocketChanges(t, room) })
}

func testWebSocketMessages(t *testing.T, room *chatRoom) {
	c := room.join(t, "open")
	if c.Subprotocol() != "chat" {
		t.Errorf("the subprotocol is %q", c.Subprotocol())
	}
	c.send("quiet")
	for i := range 20 {
		c.send(fmt.Sprint(i))
	}
	for i := range 20 {
		if got := c.next(); got != fmt.Sprint(i) {
			t.Fatalf("answer %d is %s", i, got)
		}
	}
	for _, message := range []string{"fail", "huge"} {
		if got := c.ask(message); gjson.Get(got, "message").Str != "Internal server error" || strings.Contains(got, "secret") {
			t.Errorf("the answer to %s is %.200s", message, got)
		}
	}
	for range 3 {
		if largest := strings.Repeat("\x01", socket.MaxMessage); c.ask(largest) != largest {
			t.Error("the largest message came back changed")
		}
	}
	err := c.Write(c.ctx, websocket.MessageBinary, []byte{0xff, 0})
	if kind, got, _ := c.Read(c.ctx); err != nil || kind != websocket.MessageBinary || string(got) != "\xff\x00" {
		t.Errorf("a binary message came back as %v %q, %v", kind, got, err)
	}
	_ = c.Close(4001, "bye")
	room.awaitClosed(t, c, 4001)

	greedy := room.join(t, "open")
	greedy.send(strings.Repeat("x", socket.MaxMessage+1))
	room.awaitClosed(t, greedy, websocket.StatusMessageTooBig)
	vanished := room.join(t, "open")
	_ = vanished.CloseNow()
	room.awaitClosed(t, vanished, websocket.StatusAbnormalClosure)
}

func testWebSocketHandshakes(t *testing.T, room *chatRoom) {
	room.route(t, "private", wire.TriggerSpec{})
	room.route(t, "guarded", wire.TriggerSpec{Authorizer: "chat"})
	origin := func(name string) http.Header { return http.Header{"Origin": {name}} }
	for _, c := range []struct {
		target string
		header http.Header
		want   string
	}{
		{"open?do=refuse", nil, "403 members only"},
		{"open?do=garble", nil, "502"},
		{"open?do=fail", nil, "the request failed"},
		{"open", origin("https://evil.example"), "may not connect"},
		{"open", origin("null"), "may not connect"},
		{"open", origin("https://friend.example"), ""},
		{"open", origin("http://" + room.entry.Config.API), ""},
		{"private", nil, "401"},
		{"private", http.Header{"Authorization": {"Bearer " + room.cluster.Token}}, ""},
		{"guarded?key=wrong", nil, "403"},
	} {
		if _, refusal := room.dial(t, c.target, c.header); !strings.Contains(refusal, c.want) || (refusal == "") != (c.want == "") {
			t.Errorf("%s with %v: got %q, want %q", c.target, c.header, refusal, c.want)
		}
	}
	c := room.join(t, "guarded?key=sesame")
	if got := gjson.Get(c.ask("who"), "[principalId,saw]").Raw; got != `["ann","`+c.id+`"]` {
		t.Errorf("a message has the authorization %s", got)
	}
	signed := newAWSCaller(t, room.Client, room.entry, "execute-api", "shop")
	if status, body := signed.do("GET", "/app/shop/open", ""); status != http.StatusUpgradeRequired {
		t.Errorf("a plain request gets %d %s", status, body)
	}
}

// testSlowHandshake sends to a client whose CONNECT is running, and has the next one leave meanwhile.
func testSlowHandshake(t *testing.T, room *chatRoom) {
	app := newAWSCaller(t, room.Client, room.entry, "execute-api", "shop")
	begin := func() (conn net.Conn, id string) {
		conn, err := net.Dial("tcp", room.entry.Config.API)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(5 * testenv.Timeout))
		delete(room.closed, "waiting")
		fmt.Fprint(conn, "GET /app/shop/open?do=wait HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
			"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
		return conn, room.await(t, "waiting")
	}
	finish := func(id string) {
		if _, err := room.PutItem(t.Context(), "shop", "gates", id, []byte("open"), client.ItemWrite{}); err != nil {
			t.Fatal(err)
		}
	}
	patient, id := begin()
	var statuses string
	for i := range 9 {
		status, _ := app.do("POST", "/%40connections/"+id, fmt.Sprint(i))
		statuses += fmt.Sprint(status, " ")
	}
	if want := strings.Repeat("200 ", 8) + "429 "; statuses != want {
		t.Errorf("early messages get %s, want %s", statuses, want)
	}
	finish(id)
	got, err := bufio.NewReader(patient).ReadString('\x81') // the first byte of a text frame
	if err != nil || !strings.HasPrefix(got, "HTTP/1.1 101") {
		t.Errorf("the client got %q, %v", got, err)
	}

	const emptyFirstFragment, emptyFragment = "\x01\x80\x00\x00\x00\x00", "\x00\x80\x00\x00\x00\x00"
	_, _ = io.WriteString(patient, emptyFirstFragment+strings.Repeat(emptyFragment, socket.MaxMessage/2)) // the node may close first
	if status := room.await(t, id); status != "1006" {
		t.Errorf("a flood of empty fragments ends with status %s", status)
	}

	hasty, id := begin()
	_ = hasty.Close()
	finish(id)
	room.await(t, id)
}

func TestOneAddressCannotTakeAllWebSockets(t *testing.T) {
	t.Parallel()
	room := newChatRoom(t, 1, func(cfg *node.Config) { cfg.InflightMemory = 96 << 20 })
	first := room.join(t, "open")
	// A public route checks no credentials, so those that a request shows must not lift the limit.
	heavy := http.Header{"X-Padding": slices.Repeat([]string{""}, 2000), "Authorization": {"Bearer " + room.cluster.Token}}
	opened := 0
	refusal := ""
	for ; opened < 100 && refusal == ""; opened++ {
		_, refusal = room.dial(t, "open", heavy)
	}
	if opened > 40 || !strings.HasPrefix(refusal, "429") {
		t.Errorf("connection %d with a large header gets %q", opened, refusal)
	}
	for refusal = ""; opened < 100 && refusal == ""; opened++ { // these take what is left
		_, refusal = room.dial(t, "open", nil)
	}
	room.route(t, "staff", wire.TriggerSpec{})
	if _, refusal := room.dial(t, "staff", http.Header{"Authorization": {"Bearer " + room.cluster.Token}}); refusal != "" {
		t.Errorf("a caller with a token gets %q", refusal)
	}
	_ = first.CloseNow()
	testenv.Until(t, "the address may connect again", func() bool {
		_, refusal := room.dial(t, "open", nil)
		return refusal == ""
	})
}

func testWebSocketChanges(t *testing.T, room *chatRoom) {
	room.route(t, "changing", wire.TriggerSpec{Auth: "public"})
	c := room.join(t, "changing")
	before := c.ask("version")
	deploy(t, room.cluster, "shop/chat", "chat", wire.FunctionSpec{Description: "newer"})
	if after := c.ask("version"); after == before {
		t.Errorf("after a deploy, version %s still answers", after)
	}
	room.route(t, "changing", wire.TriggerSpec{Auth: "public"})
	c.ask("id") // storing a route again does not replace it
	if err := room.DeleteTrigger(t.Context(), "shop", "changing"); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the entry node has lost the route", func() bool { return room.entry.Cluster().View().Trigger("shop", "changing") == nil })
	room.route(t, "changing", wire.TriggerSpec{Auth: "public"})
	c.send("id")
	c.expectClose(websocket.StatusGoingAway)

	c = room.join(t, "changing")
	room.route(t, "changing", wire.TriggerSpec{Authorizer: "chat"})
	c.send("id")
	c.expectClose(websocket.StatusGoingAway)

	token, err := room.CreateToken(t.Context(), wire.TokenRequest{Scopes: []string{"invoke"}})
	if err != nil {
		t.Fatal(err)
	}
	room.route(t, "staff", wire.TriggerSpec{})
	staff, refusal := room.dial(t, "staff", http.Header{"Authorization": {"Bearer " + token.Secret}})
	if staff == nil {
		t.Fatal(refusal)
	}
	if err := room.RevokeToken(t.Context(), token.ID); err != nil {
		t.Fatal(err)
	}
	room.awaitClosed(t, staff, websocket.StatusAbnormalClosure)
}

func TestWebSocketIsReachedThroughAnotherNode(t *testing.T) {
	t.Parallel()
	room := newChatRoom(t, 2)
	app := newAWSCaller(t, room.Client, room.cluster.Nodes[0], "execute-api", "shop")
	other := newAWSCaller(t, room.Client, room.cluster.Nodes[0], "execute-api", "other")
	expect := func(caller awsCaller, method, id, body string, want int) string {
		t.Helper()
		status, answer := caller.do(method, "/prod/%40connections/"+id, body, "Content-Type", "application/x-www-form-urlencoded")
		if status != want {
			t.Fatalf("%s for %s: got %d %s, want %d", method, id, status, answer, want)
		}
		return answer
	}
	c := room.join(t, "open")
	testenv.Until(t, "the nodes know each other", func() bool { return app.node.Cluster().Alive(room.entry.Cluster().ID()) })
	expect(other, "POST", c.id, "forged", http.StatusGone)
	expect(other, "DELETE", c.id, "", http.StatusGone)
	expect(app, "POST", "L0SM9cOFvHcCIhw%3D", "from AWS", http.StatusGone)
	expect(app, "POST", strings.Replace(c.id, ".", ".X", 1), "guessed", http.StatusGone)
	expect(app, "POST", c.id, strings.Repeat("x", socket.MaxMessage+1), http.StatusRequestEntityTooLarge)
	expect(app, "POST", c.id, "Action=hello", http.StatusOK)
	if got := c.next(); got != "Action=hello" {
		t.Errorf("the client got %s", got)
	}
	if info := expect(app, "GET", c.id, "", http.StatusOK); gjson.Get(info, "identity.sourceIp").Str != "127.0.0.1" {
		t.Errorf("the connection is %s", info)
	}
	expect(app, "DELETE", c.id, "", http.StatusOK)
	c.expectClose(websocket.StatusNormalClosure)
	room.awaitClosed(t, c, websocket.StatusNormalClosure)
	expect(app, "POST", c.id, "late", http.StatusGone)

	// A client that reads nothing fills the buffers of both sockets, and is then dropped.
	deaf := room.join(t, "open")
	status := http.StatusOK
	for i := 0; i < 1000 && status == http.StatusOK; i++ {
		status, _ = app.do("POST", "/%40connections/"+deaf.id, strings.Repeat("x", socket.MaxMessage))
	}
	room.awaitClosed(t, deaf, websocket.StatusPolicyViolation)

	// The function learns of the clients that a stopping node sends away.
	var leaving []*chatter
	var reading sync.WaitGroup
	for range 10 {
		c := room.join(t, "open")
		leaving = append(leaving, c)
		reading.Go(func() { c.expectClose(websocket.StatusGoingAway) })
	}
	room.entry.Stop()
	reading.Wait()
	for _, c := range leaving {
		room.awaitClosed(t, c, websocket.StatusGoingAway)
	}
	testenv.Until(t, "the stopped node's connections are gone", func() bool {
		status, _ := app.do("POST", "/%40connections/"+leaving[0].id, "anyone?")
		return status == http.StatusGone
	})
}
