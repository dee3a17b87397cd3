package httpserver

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/budget"
)

// scripted reports the request that it got, and then takes one step for each letter of the query.
type scripted struct{}

func (scripted) Fast(r *http.Request) bool        { return r.URL.Path != "/slow" }
func (scripted) Share(*http.Request) budget.Share { return budget.Share{} }

func (scripted) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("X-Odd") == "ignore the body" {
		return
	}
	body, err := io.ReadAll(r.Body)
	h := w.Header()
	h.Set("Method", r.Method)
	h.Set("Seen", strconv.QuoteToASCII(fmt.Sprint(r.RequestURI, r.URL, r.Proto, r.Host, r.Header, r.ContentLength, r.TLS != nil, body, err)))
	if r.Header.Get("X-Odd") == "spell it" {
		h.Set("Spelling", HeaderSpellings(r)["X-Odd"])
	}
	_, fast := w.(*fastResponse)
	h.Set("Fast", strconv.FormatBool(fast))
	fields := map[rune][2]string{
		'l': {"Content-Length", "6"}, 'L': {"Content-Length", strconv.Itoa(2 * flushAt)}, 't': {"Content-Type", "a/b"},
		'e': {"Content-Encoding", "gzip"}, 'c': {"Connection", "close"}, 'd': {"Trailer", "Sum"}, 's': {"Sum", "1"},
		'i': {"Split", " a\r\nForged: b "}, 'I': {"In valid", "a"},
	}
	statuses := map[rune]int{'0': http.StatusOK, '2': http.StatusNoContent, '3': http.StatusNotModified, '5': 599}
	bodies := map[rune]string{'w': "<html>", 'h': strings.Repeat("h", maxHeld), 'W': strings.Repeat("W", 2*flushAt)}
	for _, step := range r.URL.RawQuery[:min(len(r.URL.RawQuery), 8)] {
		switch {
		case fields[step][0] != "":
			h[fields[step][0]] = []string{fields[step][1]}
		case statuses[step] != 0:
			w.WriteHeader(statuses[step])
		case bodies[step] != "":
			if _, err := io.WriteString(w, bodies[step]); err != nil {
				return
			}
		case step == 'f':
			w.(http.Flusher).Flush()
		case step == 'n':
			h["Content-Type"] = nil
		case step == 'u': // as httputil.ReverseProxy sends a trailer that it has not announced
			w.(http.Flusher).Flush()
			h[http.TrailerPrefix+"Late"] = []string{"1"}
		}
	}
}

// servers holds the addresses of servers with the scripted handler. They are Unix sockets,
// where closing a connection with unread data does not destroy the response.
type servers struct{ both, onlyTLS, reference, referenceTLS string }

func startServers(t testing.TB) (s servers) {
	dir, err := os.MkdirTemp("", "http") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	lender := httptest.NewTLSServer(http.NotFoundHandler())
	lender.Close()
	secure := &tls.Config{Certificates: lender.TLS.Certificates, CurvePreferences: []tls.CurveID{tls.X25519}}
	listen := func(name string) (net.Listener, string) {
		l, err := net.Listen("unix", filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return l, l.Addr().String()
	}
	cfg := DefaultConfig()
	cfg.TLS, cfg.AlsoPlain, cfg.Linger = secure, true, 0
	cfg.Listener, s.both = listen("both")
	ours := New(cfg, scripted{}, NewDrain(), zerolog.Nop())
	var only, plain, encrypted net.Listener
	only, s.onlyTLS = listen("only")
	plain, s.reference = listen("plain")
	encrypted, s.referenceTLS = listen("tls")
	reference := &http.Server{Handler: scripted{}, ErrorLog: quietLog(zerolog.Nop())}

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, server := range []*Server{ours, ours.OnPort(only, secure, scripted{})} {
		running.Go(func() { _ = server.Run(ctx) })
	}
	for _, l := range []net.Listener{plain, tls.NewListener(encrypted, secure)} {
		running.Go(func() { _ = reference.Serve(l) })
	}
	t.Cleanup(func() {
		stop()
		_ = reference.Close()
		running.Wait()
		_ = os.RemoveAll(dir)
	})
	return s
}

// reply is what a client can tell about a response.
type reply struct {
	Status          int
	Header, Trailer http.Header
	Body            string
	Last, Cut       bool
}

// converse sends input and returns all responses. paths has an f for each one from the fast path.
func converse(t *testing.T, address string, secure bool, input []byte) (replies []reply, paths string) {
	c, err := net.Dial("unix", address)
	if err != nil {
		t.Fatal(err)
	}
	if secure {
		c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	defer c.Close()
	sending.Go(func() { // the server may close the connection first
		_, _ = c.Write(input)
		_ = c.(interface{ CloseWrite() error }).CloseWrite()
	})
	for lines := bufio.NewReader(c); ; {
		resp, err := http.ReadResponse(lines, nil)
		if err != nil {
			return replies, paths
		}
		var body []byte
		if resp.Header.Get("Method") != http.MethodHead {
			body, err = io.ReadAll(resp.Body)
		}
		paths += map[bool]string{true: "f", false: "-"}[resp.Header.Get("Fast") == "true"]
		resp.Header.Del("Fast")
		resp.Header["Date"] = make([]string, len(resp.Header["Date"]))
		replies = append(replies, reply{resp.StatusCode, resp.Header, resp.Trailer, string(body), resp.Close, err != nil})
	}
}

func get(target string) string { return "GET " + target + " HTTP/1.1\r\nHost: x\r\n\r\n" }

const post = "POST /?w HTTP/1.1\r\nHost: [::1]:80\r\nContent-Length: 4\r\n\r\nping"

// FuzzFastPath checks that handlers and clients cannot tell the fast path from net/http.
func FuzzFastPath(f *testing.F) {
	for script := range strings.FieldsSeq("x w lw ltw l lww Lw LW LtW W hw h wfw f ew nw cw 2w lt2 lt3w 5w iIw dws 0sw dlws wu") {
		f.Add([]byte(get("/?"+script)), len(script)%2 == 0)
	}
	for _, input := range []string{
		post, post + "\r\n", post + "\r\n\r\n\r\n", get("/") + "\r\n", post[:len(post)-1], post + get("/slow"), get("http://y/"), get("/%zz"),
		strings.Replace(post, "POST", "DELETE", 1), strings.Replace(post, "POST", "HEAD", 1), strings.Replace(post, "1.1", "1.0", 1),
		"OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n", "GET / HTTP/1.1\nHost: x\n\n", "GET / HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\r\nHost: a b\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: x\r\nA : b\r\n\r\n", "GET / HTTP/1.1\r\nHost: x\r\nConnection: keep-alive\r\nConnection: close\r\n\r\n",
		"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
		"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 1\r\nPragma: no-cache\r\n\r\na",
	} {
		f.Add([]byte(input), false)
		f.Add([]byte(input), true)
	}
	s := startServers(f)
	f.Fuzz(func(t *testing.T, input []byte, secure bool) {
		if len(input) > maxFastRequest+1<<10 || bytes.Contains(input, []byte("PRI ")) || bytes.HasPrefix(input, []byte{tlsHandshake}) {
			t.Skip("the reference has other limits and protocols")
		}
		input = bytes.Repeat(input, 2) // the second header is not parsed again
		reference := s.reference
		if secure {
			reference = s.referenceTLS
		}
		want, _ := converse(t, reference, secure, input)
		got, _ := converse(t, s.both, secure, input)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("responses to %q (-net/http +ours):\n%s", input, diff)
		}
	})
}

func TestFastPathLastsUntilARequestNeedsNetHTTP(t *testing.T) {
	t.Parallel()
	s := startServers(t)
	input := []byte(get("/") + post + post + get("/slow") + post)
	for _, port := range []struct {
		address string
		secure  bool
	}{{s.both, false}, {s.both, true}, {s.onlyTLS, true}} {
		if _, paths := converse(t, port.address, port.secure, input); paths != "fff--" {
			t.Errorf("%+v: the requests took the paths %s", port, paths)
		}
	}
	if replies, _ := converse(t, s.onlyTLS, false, input); len(replies) != 1 || !strings.Contains(replies[0].Body, "HTTPS server") {
		t.Errorf("plain HTTP on a port for TLS got %+v", replies)
	}
}

func TestHeaderSpellingsAreThoseOfEachRequest(t *testing.T) {
	t.Parallel()
	s := startServers(t)
	for _, scheme := range []string{"http", "https"} {
		transport := &http.Transport{
			DialContext:     func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.both) },
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, MaxConnsPerHost: 1,
		}
		defer transport.CloseIdleConnections()
		// The connection leaves the fast path at the third request.
		for _, c := range [][2]string{{"/", "x-odd"}, {"/", "X-ODD"}, {"/slow", "x-oDD"}, {"/", "x-odd"}, {"/", "X-Odd"}} {
			if c[1] == "X-Odd" {
				forged, _ := http.NewRequest(http.MethodPost, scheme+"://x/", strings.NewReader(strings.Repeat("a", 8000)+" HTTP/1.1\r\nx-ODd: 1\r\n\r\n"))
				forged.Header.Set("X-Odd", "ignore the body")
				if _, err := transport.RoundTrip(forged); err != nil {
					t.Fatal(err)
				}
			}
			req, _ := http.NewRequest(http.MethodPost, scheme+"://x"+c[0], strings.NewReader("X-OdD: body\r\n"))
			req.Header[c[1]] = []string{"spell it"}
			resp, err := transport.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if got := resp.Header.Get("Spelling"); got != c[1] {
				t.Errorf("%s %s: got %q, want %q", scheme, c[0], got, c[1])
			}
		}
	}
}
