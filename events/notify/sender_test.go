package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/test/testenv"
)

// input holds settings as they are written on the command line.
type input map[string]string

func (in input) Has(s setting.Setting) bool     { return in[s.Name] != "" }
func (in input) Read(s setting.Setting) error   { return s.Set(in[s.Name]) }
func (in input) Spell(s setting.Setting) string { return s.Name }

func mailInput(url string) input {
	return input{"url": url, "mailFrom": "Shop <shop@example.com>", "mailTo": "{{data.to}}", "mailSubject": "For {{data.name}}"}
}

// sender returns a Sender with one receiver, whose credentials are not encrypted.
func sender(t *testing.T, in input) *Sender {
	t.Helper()
	e := &clusterpb.Connection{App: "shop", Name: "e"}
	secret, err := Parse(e, in)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(e.String(), "hunter2") {
		t.Errorf("the unsealed part has a credential: %v", e)
	}
	return &Sender{
		Connection: func(state.AppName, string) *clusterpb.Connection { return e },
		Unseal:     func(context.Context, string, []byte) ([]byte, error) { return secret, nil },
		Dial: func(ctx context.Context, _ *clusterpb.Connection, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
	}
}

func TestParseExplainsMistakesWithoutQuotingCredentials(t *testing.T) {
	t.Parallel()
	for want, in := range map[string]input{
		"percent-encoded":   {"url": "smtp://u:hunter2%@host"},
		"want a URL":        {"url": "https:///hunter2"},
		"only to HTTP and":  {"url": "kafka://host", "header": "Key=hunter2"},
		"needs mailFrom":    {"url": "smtp://u:hunter2@host"},
		"needs TLS":         mailInput("smtp+insecure://u:hunter2@host"),
		"only to SMTP":      mailInput("https://host/hunter2"),
		"not valid JSON":    {"url": "https://host", "body": "Order {{id}}"},
		"invalid character": {"url": "https://host", "header": "Key=hunter2\r\nX: y"},
	} {
		if _, err := Parse(new(clusterpb.Connection), in); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRequestCarriesCredentialsAndFollowsNoRedirect(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, password, _ := r.BasicAuth()
		if got := fmt.Sprintln(r.Method, r.URL, password, r.Header.Get("Key"), string(body)); got != "PUT /hunter2 hunter2 hunter2 [\"e1\"]\n" {
			t.Errorf("received %s", got)
		}
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	}))
	defer server.Close()
	s := sender(t, input{"url": "http://u:hunter2@" + server.Listener.Addr().String() + "/hunter2", "header": "Key=hunter2", "method": "PUT", "body": "[{{id}}]"})
	err := s.Send(t.Context(), "shop", "e", Event{ID: "e1"})
	if status, ok := errors.AsType[*StatusError](err); !ok || status.Code != http.StatusTemporaryRedirect {
		t.Errorf("got %v", err)
	}
}

func TestServerThatHangsOrFloodsEndsTheAttempt(t *testing.T) {
	t.Parallel()
	for _, in := range []input{{"url": "http://host/hunter2"}, mailInput("smtp://u:hunter2@host")} {
		for _, flood := range []int{0, 4 * maxReplies} {
			testenv.FakeTime(t, func(t *testing.T) {
				ours, theirs := net.Pipe()
				defer theirs.Close()
				s := sender(t, in)
				s.Dial = func(context.Context, *clusterpb.Connection, string) (net.Conn, error) { return ours, nil }
				written := make(chan int)
				go func() {
					n, _ := theirs.Write(bytes.Repeat([]byte("2"), flood))
					written <- n
				}()
				err := s.Send(t.Context(), "shop", "e", Event{Body: []byte(`{"to":"ann@example.com"}`)})
				if n := <-written; n > maxReplies || err == nil || errors.Is(err, ErrUndeliverable) || strings.Contains(err.Error(), "hunter2") {
					t.Errorf("%s: read %d bytes: %.200v", in["url"], n, err)
				}
			})
		}
	}
}

// mailbox is an SMTP session that requires a login and knows one recipient.
type mailbox struct {
	loggedIn bool
	received chan mail.Header
}

func (*mailbox) Reset()                   {}
func (*mailbox) Logout() error            { return nil }
func (*mailbox) AuthMechanisms() []string { return []string{sasl.Plain} }

func (m *mailbox) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, _, password string) error {
		m.loggedIn = password == "hunter2"
		return nil
	}), nil
}

func (m *mailbox) Mail(string, *smtp.MailOptions) error {
	if !m.loggedIn {
		return smtp.ErrAuthRequired
	}
	return nil
}

func (*mailbox) Rcpt(to string, _ *smtp.RcptOptions) error {
	if code := map[string]int{"full@example.com": 452, "nobody@example.com": 550}[to]; code != 0 {
		return &smtp.SMTPError{Code: code, Message: "refused"}
	}
	return nil
}

func (m *mailbox) Data(r io.Reader) error {
	msg, err := mail.ReadMessage(r)
	if err == nil {
		m.received <- msg.Header
	}
	return err
}

func TestMail(t *testing.T) {
	t.Parallel()
	certified := httptest.NewTLSServer(nil) // only for its certificate
	certified.Close()
	roots, config := x509.NewCertPool(), &tls.Config{Certificates: certified.TLS.Certificates}
	roots.AddCert(certified.Certificate())
	for _, c := range []struct {
		name, scheme, to string
		tls              *tls.Config
		roots            *x509.CertPool
		failure          string
		permanent        bool
	}{
		{"STARTTLS", "smtp", "ann", config, roots, "", false},
		{"implicit TLS", "smtps", "ann", config, roots, "", false},
		{"STARTTLS stripped", "smtp", "ann", nil, roots, "STARTTLS", false},
		{"unknown authority", "smtp", "ann", config, x509.NewCertPool(), "certificate", false},
		{"full mailbox", "smtp", "full", config, roots, "452", false},
		{"no mailbox", "smtp", "nobody", config, roots, "550", true},
		{"second recipient injected", "smtp", "eve@example.com, ann", config, roots, "address", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			if c.scheme == "smtps" {
				l = tls.NewListener(l, c.tls)
			}
			received := make(chan mail.Header, 1)
			server := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &mailbox{received: received}, nil }))
			server.TLSConfig, server.AllowInsecureAuth = c.tls, true
			go func() { _ = server.Serve(l) }() // ends with the listener

			s := sender(t, mailInput(c.scheme+"://u:hunter2@"+l.Addr().String()))
			s.Roots = c.roots
			err = s.Send(t.Context(), "shop", "e", Event{Body: []byte(`{"to":"` + c.to + `@example.com","name":"Ann\r\nBcc: eve"}`)})
			switch {
			case (err == nil) != (c.failure == ""), !strings.Contains(fmt.Sprint(err), c.failure), errors.Is(err, ErrUndeliverable) != c.permanent:
				t.Errorf("got %v, want %q", err, c.failure)
			case err == nil:
				if header := <-received; header.Get("Subject") != "For Ann Bcc: eve" || header.Get("Bcc") != "" {
					t.Errorf("received %v", header)
				}
			}
		})
	}
}

// FuzzReplies checks that no server makes a send panic or last, and that its text stays short and harmless.
// The server plays its script, and then repeats the rest for as long as the client reads.
func FuzzReplies(f *testing.F) {
	script := []string{"220 hi\r\n", "250-hi\r\n250-ENHANCEDSTATUSCODES\r\n250 8BITMIME\r\n", "250 ok\r\n", "250 ok\r\n", "250 ok\r\n", "354 go\r\n", "250 ok\r\n"}
	for _, rest := range []string{
		"250-x\r\n", "2", "\r\n", "5\r\n", "550\r\n", "550 \r\n", "550 5\r\n", "334 \r\n", "\x00\xff\n", "554-" + strings.Repeat("\x1b[2J", 5000) + "\r\n554 x\r\n",
	} {
		for n := range script {
			f.Add(true, strings.Join(script[:n], ""), rest)
		}
		f.Add(false, "", rest)
		f.Add(false, "HTTP/1.1 200 OK\r\n", rest)
	}
	f.Add(false, "", "HTTP/1.1 103 Early Hints\r\n\r\n")
	f.Add(false, "HTTP/1.1 200 OK\r\nContent-Length: 9000000000000000000\r\nContent-Encoding: gzip\r\n\r\n", "x")
	f.Add(false, "HTTP/1.1 101 Switching\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n", "x")
	f.Fuzz(func(t *testing.T, isMail bool, start, rest string) {
		testenv.FakeTime(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			s := sender(t, map[bool]input{true: mailInput("smtp://host"), false: {"url": "http://host"}}[isMail])
			s.Dial = func(context.Context, *clusterpb.Connection, string) (net.Conn, error) { return ours, nil }
			var server sync.WaitGroup
			var written int
			server.Go(func() { _, _ = io.Copy(io.Discard, theirs) })
			server.Go(func() {
				_, err := io.WriteString(theirs, start)
				for n := 0; err == nil && rest != ""; written += n {
					n, err = io.WriteString(theirs, strings.Repeat(rest, 1+1000/len(rest)))
				}
			})
			text := fmt.Sprint(s.Send(t.Context(), "shop", "e", Event{ID: "e1", Body: []byte(`{"to":"ann@example.com"}`)}))
			if server.Wait(); written > maxReplies || len(text) > 2*maxMessage || strings.ContainsAny(text, "\x1b\n") {
				t.Errorf("after %d bytes: %.3000q", written, text)
			}
		})
	})
}

func TestMailWithoutAPasswordNeedsTLSUnlessTheURLOptsOut(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	server := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &mailbox{received: make(chan mail.Header, 1)}, nil }))
	go func() { _ = server.Serve(l) }() // ends with the listener
	for scheme, refused := range map[string]bool{"smtp": true, "smtp+insecure": false} {
		err := sender(t, mailInput(scheme+"://"+l.Addr().String())).Send(t.Context(), "shop", "e", Event{Body: []byte(`{"to":"ann@example.com"}`)})
		if strings.Contains(fmt.Sprint(err), "needs smtp+insecure://") != refused {
			t.Errorf("%s: got %v", scheme, err)
		}
	}
}
