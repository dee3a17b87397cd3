package jetstream

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/events/connector"
)

func TestAPasswordNeedsTLSOrConsent(t *testing.T) {
	t.Parallel()
	for options, reveals := range map[string]bool{"": false, "domain=hub": false, "domain=hub&mechanism=plain": true} {
		near, far := net.Pipe()
		query, _ := url.ParseQuery(options)
		opened, err := open(&connector.Server{
			Addresses: []string{"bus:4222"}, User: "ann", Password: "quail", Query: query, TLS: &tls.Config{MinVersion: tls.VersionTLS12},
			Dial: func(context.Context, string, string) (net.Conn, error) { return patient{near}, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		received := make(chan string, 1)
		go func() { // a server without TLS, which hangs up after the login
			_, _ = io.WriteString(far, "INFO {}\r\n")
			login, _ := bufio.NewReader(far).ReadString('\n')
			_ = far.Close()
			received <- login
		}()
		err = opened.Check(t.Context(), nil)
		opened.Close()
		_ = near.Close()
		if login := <-received; strings.Contains(login, "quail") != reveals {
			t.Errorf("with %q, the server has received %q", options, login)
		}
		if strings.Contains(fmt.Sprint(err), "?mechanism=plain") == reveals {
			t.Errorf("with %q, the error is %v", options, err)
		}
	}
}

// patient ignores deadlines, so that a slow machine cannot fail a test.
type patient struct{ net.Conn }

func (patient) SetDeadline(time.Time) error      { return nil }
func (patient) SetWriteDeadline(time.Time) error { return nil }
