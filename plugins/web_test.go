//go:build linux

package plugins

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// fakeServer plays the runtime and a server. respond gets the number of earlier requests on
// the connection, and returns the raw response, or "" to hang up. It also hangs up after one in HTTP/1.0.
func fakeServer(t *testing.T, respond func(earlier int) string) *webConn {
	t.Helper()
	l, err1 := net.Listen("tcp", "127.0.0.1:0")
	frames, framesEnd, err2 := Pair()
	dials, dialsEnd, err3 := Pair()
	runtime, err4 := frame.FileConn(dialsEnd)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
	serve := func(conn net.Conn) {
		defer conn.Close()
		for n, r := 0, bufio.NewReader(conn); ; n++ {
			if _, err := http.ReadRequest(r); err != nil {
				return
			}
			response := respond(n)
			if written, _ := io.WriteString(conn, response); written == 0 || strings.HasPrefix(response, "HTTP/1.0") {
				return
			}
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for one := []byte{0}; ; {
			if _, err := runtime.Read(one); err != nil {
				return
			}
			client, _ := net.Dial("tcp", l.Addr().String())
			server, _ := l.Accept()
			wg.Go(func() { serve(server) })
			file, _ := client.(*net.TCPConn).File()
			_, _, _ = runtime.WriteMsgUnix(one, unix.UnixRights(int(file.Fd())), nil)
			_, _ = file.Close(), client.Close()
		}
	})
	c := &webConn{Conn: NewConn(frames, ConnConfig{})}
	c.pool.runtime, c.pool.dials = dials, make(chan struct{}, maxDials)
	t.Cleanup(func() {
		_ = c.Close()
		wg.Wait()
		_, _, _ = l.Close(), framesEnd.Close(), runtime.Close()
	})
	return c
}

func send(t *testing.T, c *webConn, method string) (string, error) {
	call := &Call{Proxied: true, Deadline: time.Now().Add(testenv.Timeout)}
	call.Remaining = testenv.Timeout
	call.Assert(asserted.Method, method)
	result, err := c.Invoke(t.Context(), call)
	if err != nil {
		return "", err
	}
	defer result.Release()
	body, err := result.ReadAll(1 << 20)
	return string(body), err
}

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

func TestOnlySafeRequestsAreResentWhenAServerHangsUp(t *testing.T) {
	t.Parallel()
	for method, resent := range map[string]bool{"GET": true, "POST": false} {
		var hangUps atomic.Int32
		c := fakeServer(t, func(earlier int) string {
			if earlier == 0 {
				return okResponse
			}
			hangUps.Add(1)
			return ""
		})
		var err error
		testenv.Until(t, "a connection is reused", func() bool {
			_, err = send(t, c, method)
			return hangUps.Load() > 0
		})
		if (err == nil) != resent || errors.Is(err, ErrNotStarted) {
			t.Errorf("%s: %v", method, err)
		}
		for range 3 {
			if _, err := send(t, c, "POST"); err != nil {
				t.Errorf("POST reused a connection of a server that closes them silently: %v", err)
			}
		}
	}
}

func TestOddResponsesAffectOnlyTheirOwnRequest(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ response, want string }{
		"informational":  {"HTTP/1.1 103 Early Hints\r\n\r\n" + okResponse, "ok"},
		"surplus":        {okResponse + strings.Replace(okResponse, "ok", "no", 1), "ok"},
		"not HTTP":       {"hello\r\n\r\n", ""},
		"endless header": {"HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 1<<20), ""},
		"unasked 101":    {"HTTP/1.1 101 Switching Protocols\r\n\r\n", ""},
	} {
		c := fakeServer(t, func(int) string { return tc.response })
		for range 2 {
			got, err := send(t, c, "GET")
			if _, failed := errors.AsType[*FunctionError](err); got != tc.want || failed != (tc.want == "") {
				t.Errorf("%s: got %q, %v", name, got, err)
			}
		}
	}
}

func TestResponseWithoutALengthIsWholeOnlyIfItsServerLives(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		var c atomic.Pointer[webConn]
		c.Store(fakeServer(t, func(int) string {
			if crashes { // the runtime can no longer connect to the server
				_ = c.Load().pool.runtime.CloseWrite()
			}
			return "HTTP/1.0 200 OK\r\n\r\nsome"
		}))
		got, err := send(t, c.Load(), "GET")
		if _, exited := errors.AsType[*ExitError](err); exited != crashes || !crashes && got != "some" {
			t.Errorf("with crashes = %v: got %q, %v", crashes, got, err)
		}
	}
}

func TestAttributesCannotSmuggleARequest(t *testing.T) {
	t.Parallel()
	const attack = "x\r\n\r\nGET /evil HTTP/1.1"
	for _, name := range []asserted.Name{
		asserted.Method, asserted.Path, asserted.Query, asserted.Host, "other",
		asserted.HeaderPrefix + "a", asserted.HeaderPrefix + attack, asserted.HeaderPrefix + "transfer-encoding",
	} {
		var call Call
		call.Assert(name, attack)
		if head, _, _ := requestHead(&call, ""); strings.Contains(string(head), "\nGET") || strings.Contains(string(head), "Transfer-Encoding") {
			t.Errorf("%q produced %q", name, head)
		}
	}
}

func TestCutUploadLastsUntilTheServerResponds(t *testing.T) {
	t.Parallel()
	var responded atomic.Bool
	returned := make(chan struct{})
	c := fakeServer(t, func(int) string {
		select {
		case <-returned:
		case <-time.After(50 * time.Millisecond): // the handler's work
			responded.Store(true)
		}
		return okResponse
	})
	call := &Call{Proxied: true, RunToEnd: true, Deadline: time.Now().Add(testenv.Timeout)}
	call.Remaining = testenv.Timeout
	call.Upload = &Upload{Source: iotest.ErrReader(io.ErrUnexpectedEOF), Length: 100}
	call.Assert(asserted.Method, http.MethodPost)
	_, err := c.Invoke(t.Context(), call)
	if !responded.Load() {
		t.Errorf("the call ended before its handler, with %v", err)
	}
	close(returned)
}

func TestAServerCannotReportTheNodesOwnErrors(t *testing.T) {
	t.Parallel()
	header := http.Header{}
	header.Set(headerErrorType, TypeCrowded)
	if got := serverError(header, http.StatusInternalServerError, nil); got.Type != "Crowded" {
		t.Errorf("got the type %q", got.Type)
	}
}
