package jetstream

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// answerPublishes is a server that gives the answers to the messages that it gets, and ignores further ones.
func answerPublishes(conn net.Conn, answers []string) {
	replies := make(chan string, 16) // more than a test causes, so that reading never waits for writing
	defer close(replies)
	go func() {
		for reply := range replies {
			_, _ = io.WriteString(conn, reply)
		}
	}()
	replies <- `INFO {"headers":true,"proto":1,"max_payload":1048576}` + "\r\n"
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		switch words := strings.Fields(lines.Text() + " ."); {
		case words[0] == "PING":
			replies <- "PONG\r\n"
		case words[0] == "HPUB" && len(answers) > 0:
			replies <- fmt.Sprintf("MSG %s 1 %d\r\n%s\r\n", words[2], len(answers[0]), answers[0])
			answers = answers[1:]
		}
	}
}

func TestAPublishIsStoredRefusedOrUnknown(t *testing.T) {
	const stored = `{"stream":"S","seq":7}`
	failure := func(code int, description string) string {
		return fmt.Sprintf(`{"stream":"S","seq":0,"error":{"code":503,"err_code":%d,"description":%q}}`, code, description)
	}
	full := failure(codeStoreFailed, "maximum bytes exceeded")
	for name, c := range map[string]struct {
		answers []string // to a batch of two
		want    string
	}{
		"sequences":                 {[]string{stored, `{"stream":"S","seq":3,"duplicate":true}`}, "stored"},
		"limits":                    {[]string{full, failure(codeAccountFull, "resource limits exceeded for account")}, "refused"},
		"uncommitted in 2.10":       {[]string{stored, `{"stream":"S","seq":0,"duplicate":true}`}, "unknown"},
		"uncommitted from 2.11":     {[]string{full, failure(codeDuplicatePending, "duplicate message id is in process")}, "unknown"},
		"the leader's disk":         {[]string{full, failure(codeStoreFailed, "input/output error")}, "unknown"},
		"the leader's limits":       {[]string{full, failure(codeServerFull, "insufficient resources")}, "unknown"},
		"a code of a later version": {[]string{full, failure(10999, "something new")}, "unknown"},
		"half of it":                {[]string{stored, full}, "unknown"},
		"silence":                   {[]string{full}, "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				opened, err := open(&connector.Server{Addresses: []string{"bus:4222"}, Dial: func(context.Context, string, string) (net.Conn, error) {
					near, far := net.Pipe()
					go answerPublishes(far, c.answers)
					return near, nil
				}})
				if err != nil {
					t.Fatal(err)
				}
				defer opened.Close()
				f := &connector.Feed{Remote: "S", Group: "g"}
				opened.(*client).subjects.Store(f.Group, "s")
				receipts, err := opened.(*client).Append(t.Context(), f, &eventspb.Txn{Appends: []*eventspb.Append{{}, {}}}, []*eventspb.Message{{Id: "a"}, {Id: "b"}})
				got := "unknown"
				if err == nil && len(receipts) == 2 {
					got = "stored"
				} else if errors.Is(err, errdefs.ErrConflict) {
					got = "refused"
				}
				if got != c.want {
					t.Errorf("it is %s (%v), want %s", got, err, c.want)
				}
			})
		})
	}
}

func TestADeadHostDelaysNeitherTheLoginNorAReconnect(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		servers := make(chan net.Conn, 16) // more than the test opens
		opened, err := open(&connector.Server{
			Addresses: []string{"dead1:4222", "dead2:4222", "dead3:4222", "alive:4222"},
			Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
				if address != "alive:4222" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				near, far := net.Pipe()
				servers <- far
				go answerPublishes(far, nil)
				return near, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer time.Sleep(dialTimeout) // for the attempts that have lost
		defer opened.Close()
		ctx, cancel := context.WithTimeout(t.Context(), dialTimeout) // what one dead host would take
		defer cancel()
		js, err := opened.(*client).connect(ctx)
		if err != nil {
			t.Fatal(err)
		}
		reconnected := js.Conn().StatusChanged(nats.CONNECTED)
		_ = (<-servers).Close()
		select {
		case <-reconnected:
		case <-ctx.Done():
			t.Error("it has waited for a dead host")
		}
	})
}
