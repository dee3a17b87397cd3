package workerd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// handOverPoll is the pause between the requests of AwaitHandOver.
	handOverPoll = 100 * time.Millisecond
	// surelyNotIdle is well below the five seconds after which the engine closes an idle connection.
	surelyNotIdle = 4 * time.Second
)

// AwaitHandOver returns once the stopping engine has left its cluster. The engine does not announce that, and keeps its
// ports open. But only then does it close a connection that is in use.
func (h *host) AwaitHandOver(ctx context.Context) error {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", h.socket(eventsSocket))
		if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist) { // it has exited
			return nil
		} else if err != nil {
			return err
		}
		lastAnswer := askUntilClosed(ctx, conn)
		if ctx.Err() != nil || time.Since(lastAnswer) < surelyNotIdle {
			return ctx.Err()
		}
		backoff.Sleep(ctx, handOverPoll) // the next dial notices the end of ctx
	}
}

// askUntilClosed repeats a request on conn, and closes it. It returns the time of the last answer, or zero.
func askUntilClosed(ctx context.Context, conn net.Conn) (lastAnswer time.Time) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for answers := bufio.NewReader(conn); ; backoff.Sleep(ctx, handOverPoll) {
		if _, err := io.WriteString(conn, "GET /ready HTTP/1.1\r\nHost: covey\r\n\r\n"); err != nil {
			return lastAnswer
		}
		response, err := http.ReadResponse(answers, nil)
		if err != nil {
			return lastAnswer
		}
		_ = response.Body.Close() // which reads it; the next request notices an error
		lastAnswer = time.Now()
	}
}
