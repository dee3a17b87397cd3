package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/covey-dev/covey/test/testenv"
)

// smuggled asks for a private route, in the server's own terms.
const smuggled = "GET /admin HTTP/1.1\r\nHost: x\r\n\r\n"

// Real servers behind a public catch-all get requests whose end is ambiguous. They must parse only
// requests that passed the router, and no byte may spill into the next client's.
func TestIntegrationNoRequestIsSmuggled(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	python := testenv.Dependency(t, "web-python")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	for _, app := range []string{"node", "gunicorn"} {
		c.covey("deploy", app+"/web", "testdata/smuggling/"+app, "--data-dir", c.nodes[0].dir, "--set", "startTimeout=1m", "--timeout", "1m", "--max-instances", "1",
			"--env", "PATH="+python+"/bin:/usr/bin:/bin", "--env", "PYTHONPATH="+python)
		t.Run(app, func(t *testing.T) { testSmuggling(t, site{c.nodes[0].api, "/app/" + app}, c.token) })
	}
}

func testSmuggling(t *testing.T, s site, token string) {
	get := func(path, header string) string {
		return s.exchange(t, "GET "+s.prefix+path+" HTTP/1.1\r\nHost: x\r\n"+header+"\r\n")
	}
	victims := 0
	checkNext := func(after string) {
		if victims++; get("/victim", "") != "200 GET /victim " {
			t.Errorf("%s: the next client got another response", after)
		}
	}
	for _, x := range ambiguousRequests() {
		request := strings.NewReplacer("PREFIX", s.prefix, "|", "\r\n").Replace(x.request)
		if got := s.exchange(t, request); !strings.HasPrefix(got, x.want) || strings.HasPrefix(got, "200") && got != x.want {
			t.Errorf("%.200q: got %.200q, want %.200q", request, got, x.want)
		}
		checkNext(x.request)
	}
	for _, x := range [][]string{
		{"content-length", "0"},
		{"content-length", "1"},
		{"content-length", "999"},
		{"content-length", "0", "content-length", "32"},
		{"content-length", "x"},
		{"transfer-encoding", "chunked"},
		{"a", "b\r\n\r\n" + smuggled},
		{"a: b\r\ntransfer-encoding", "chunked"},
		{":path", s.prefix + "/a?b HTTP/1.1\r\nHost: x\r\n\r\n" + smuggled},
		{":path", s.prefix + "/a?b c"},
		{":method", "GET /admin HTTP/1.1"},
		{":authority", "x/admin?"},
		{"host", "x/admin?"},
	} {
		s.sendHTTP2(t, x)
		checkNext(fmt.Sprintf("HTTP/2 with %q", x))
	}

	if got := get("/admin", "Authorization: Bearer "+token+"\r\n"); got != "200 GET /admin " {
		t.Errorf("with a token: %q", got)
	}
	seen, ids := strings.TrimPrefix(get("/seen", ""), "200 "), map[string]bool{"undefined": true, "None": true}
	for line := range strings.Lines(seen) {
		id, _, _ := strings.Cut(line, " ")
		if ids[id] {
			t.Errorf("the server parsed a request that Covey did not send: %s", line)
		}
		ids[id] = true
	}
	if strings.Count(seen, "/admin") != 1 || strings.Count(seen, "/victim") != victims {
		t.Errorf("want one request for /admin and %d for /victim:\n%s", victims, seen)
	}
}

// ambiguousRequests returns requests, with | for CRLF, and the start of the first response.
// An empty one allows any failure: once a body streams, the server may notice first.
func ambiguousRequests() []struct{ request, want string } {
	const post, chunked = "POST PREFIX/a HTTP/1.1|Host: x|", "Transfer-Encoding: chunked|"
	hidden := "0\r\n\r\n" + smuggled // ends a chunked body
	length := "Content-Length: " + strconv.Itoa(len(hidden)) + "|"
	whole, chunk := "200 POST /a "+hidden, fmt.Sprintf("%x|%s|", len(hidden), hidden)
	large := strings.Repeat(smuggled, 4000) // too large to be buffered
	return []struct{ request, want string }{
		{post + length + "|" + hidden, whole},
		{post + chunked + "|" + chunk + "0||", whole},
		{post + length + chunked + "|" + hidden, "200 POST /a "},
		{post + "Content-Length: 4|" + chunked + "|" + chunk + "0||", whole},
		{post + length + length + "|" + hidden, whole},
		{post + length + "Content-Length: 0||" + hidden, "400"},
		{post + "Content-Length: 0, 37||" + hidden, "400"},
		{post + "Content-Length: +37||" + hidden, "400"},
		{post + "Content-Length: 037||" + hidden, whole},
		{post + length + "Content_Length: 0|Transfer_Encoding: chunked||" + hidden, whole},
		{post + length + "Connection: Content-Length||" + hidden, whole},
		{post + chunked + "Connection: Transfer-Encoding||" + chunk + "0||", whole},
		{post + length + "Transfer-Encoding : chunked||" + hidden, "400"},
		{post + length + "Transfer-Encoding: xchunked||" + hidden, "501"},
		{post + length + "Transfer-Encoding: identity, chunked||" + hidden, "501"},
		{post + length + "Transfer-Encoding: \vchunked||" + hidden, "400"},
		{post + length + chunked + chunked + "|" + hidden, "501"},
		{post + length + "A: b| " + chunked + "|" + hidden, whole},
		{post + length + "A: b\r" + chunked + "|" + hidden, "400"},
		{post + length + "A: b\n" + chunked + "|" + hidden, "200 POST /a "},
		{post + length + "Sec-WebSocket-Key1: x||" + hidden, whole},
		{post + length + "Connection: Upgrade|Upgrade: websocket||" + hidden, whole},
		{post + length + "Expect: 100-continue||" + hidden, whole},
		{post + chunked + "|2;\nxx|" + chunk + "0||", ""},
		{post + chunked + "|0x0||" + smuggled, ""},
		{post + chunked + "|10000000000000000||" + smuggled, ""},
		{post + chunked + "|1|ab|0||" + smuggled, ""},
		{post + chunked + "|" + chunk + "0|Content-Length: 0|Transfer-Encoding: x|Host: y||", whole},
		{"POST PREFIX/a HTTP/1.0|Host: x|" + length + chunked + "|" + hidden, whole},
		{"GET PREFIX/a HTTP/1.1|Host: x|" + length + "|" + hidden, "200 GET /a " + hidden},
		{"GET PREFIX/a HTTP/1.1|Host: x|Connection: Upgrade|Upgrade: h2c||" + smuggled, "200 GET /a "},
		{"GET PREFIX/a HTTP/1.1|Host: x|Connection: Upgrade|Upgrade: websocket||" + smuggled, "200 GET /a "},
		{"GET PREFIX/a%20HTTP/1.1%0d%0a HTTP/1.1|Host: x|Host: y||", "400"},
		{"GET PREFIX/a/admin HTTP/1.1|Host: x/..||", "400"},
		{"GET PREFIX/x HTTP/1.1|Host: x|Script_Name: /x|X-Original-URL: /admin||", "200 GET /x "},
		{"CONNECT PREFIX/a HTTP/1.1|Host: x||" + smuggled, "405"},
		{"get PREFIX/admin HTTP/1.1|Host: x||", "400"},
		{"POST PREFIX/unread HTTP/1.1|Host: x|Content-Length: 32||" + smuggled, "200 unread"},
		{post + "Content-Length: " + strconv.Itoa(len(large)) + "||" + large, "200 POST /a " + large},
	}
}

// exchange writes a request byte for byte, and returns the status and body of the final response.
func (s site) exchange(t *testing.T, request string) string {
	t.Helper()
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * testenv.Timeout))
	_, _ = io.WriteString(conn, request) // the response tells
	for in := bufio.NewReader(conn); ; {
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return err.Error()
		}
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusContinue {
			return fmt.Sprint(resp.StatusCode, " ", string(body))
		}
	}
}

// sendHTTP2 posts the smuggled request as a body, and waits until the stream has ended.
func (s site) sendHTTP2(t *testing.T, fields []string) {
	t.Helper()
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * testenv.Timeout))
	out := newFrames()
	out.header(1, false, "POST", "x", s.prefix+"/a", fields...)
	_ = out.WriteData(1, true, []byte(smuggled))
	_, _ = conn.Write(out.Bytes()) // the response tells
	for in := http2.NewFramer(nil, conn); ; {
		f, err := in.ReadFrame()
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			t.Fatalf("%q: %v", fields, err)
		}
		if err != nil {
			return
		}
		if h := f.Header(); h.Type == http2.FrameRSTStream || h.Type == http2.FrameGoAway || h.StreamID == 1 && h.Flags.Has(http2.FlagDataEndStream) {
			return
		}
	}
}

// frames is what an HTTP/2 client sends, valid or not. Writing to it cannot fail.
type frames struct {
	bytes.Buffer
	*http2.Framer
	block   bytes.Buffer
	encoder *hpack.Encoder
}

func newFrames(settings ...http2.Setting) *frames {
	f := &frames{}
	f.WriteString(http2.ClientPreface)
	f.Framer, f.encoder = http2.NewFramer(&f.Buffer, nil), hpack.NewEncoder(&f.block)
	_, _ = f.WriteSettings(settings...), f.WriteSettingsAck()
	return f
}

// header starts a stream. fields has names and values, and may replace the other arguments.
func (f *frames) header(stream uint32, last bool, method, host, path string, fields ...string) {
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: f.encode(method, host, path, fields...), EndStream: last, EndHeaders: true})
}

func (f *frames) encode(method, host, path string, fields ...string) []byte {
	f.block.Reset()
	all := []string{":method", method, ":scheme", "https", ":authority", host, ":path", path}
	for i := 0; i < len(all); i += 2 {
		if len(fields) > 0 && fields[0] == all[i] {
			all[i+1], fields = fields[1], fields[2:]
		}
	}
	for all = append(all, fields...); len(all) > 0; all = all[2:] {
		_ = f.encoder.WriteField(hpack.HeaderField{Name: all[0], Value: all[1]})
	}
	return f.block.Bytes()
}
