package notify

import (
	"context"
	"errors"
	"io"
	"net"
	"net/textproto"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/test/testenv"
)

// By RFC 5321, section 4.2.5, only the reply to the end of the data says whether the server has taken a message.
func TestOnlyTheReplyToTheDataDecidesTheOutcome(t *testing.T) {
	for reply, want := range map[string]string{
		"250 queued": "sent", "554 spam": "refused", "451 local error": "retried", "421 shutting down": "retried", "": "retried", "nonsense": "retried",
	} {
		t.Run(reply, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				ours, theirs := net.Pipe()
				go func() { // it hangs up right after the reply
					server := textproto.NewConn(theirs)
					defer server.Close()
					_ = server.PrintfLine("220 hello")
					for line, err := server.ReadLine(); err == nil && line != "DATA"; line, err = server.ReadLine() {
						_ = server.PrintfLine("250 ok")
					}
					_ = server.PrintfLine("354 go on")
					if _, _ = io.Copy(io.Discard, server.DotReader()); reply != "" {
						_ = server.PrintfLine("%s", reply)
					}
				}()
				s := sender(t, mailInput("smtp+insecure://host"))
				s.Dial = func(context.Context, *clusterpb.Connection, string) (net.Conn, error) { return ours, nil }
				err := s.Send(t.Context(), "shop", "e", Event{Body: []byte(`{"to":"ann@example.com"}`)})
				got := "retried"
				if err == nil {
					got = "sent"
				} else if errors.Is(err, ErrUndeliverable) {
					got = "refused"
				}
				if got != want {
					t.Errorf("it is %s (%v), want %s", got, err, want)
				}
			})
		})
	}
}
