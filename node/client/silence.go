package client

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// largeUpload is the size from which a node may need long to store a request's body.
	largeUpload = 32 << 10
	// longestSilence ends even a slow request, because behind a load balancer another node may answer for a frozen one.
	longestSilence = time.Hour
)

// errSilent ends a request after Config.ResponseTimeout.
var errSilent = fmt.Errorf("the node does not respond: %w", os.ErrDeadlineExceeded)

// watchedBody notes when a request's body was last read.
type watchedBody struct {
	io.ReadCloser
	moved *atomic.Pointer[time.Time]
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.moved.Store(new(time.Now()))
	return n, err
}

// send returns a response's header. If timeout is not 0, it calls cancel once the request has stood still for that long.
// A slow request may wait on while the node answers others.
func (e *endpoint) send(req *http.Request, slow func() bool, timeout time.Duration, cancel context.CancelCauseFunc) (*http.Response, error) {
	if timeout == 0 {
		return e.http.Do(req)
	}
	var moved atomic.Pointer[time.Time]
	moved.Store(new(time.Now()))
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = watchedBody{req.Body, &moved}
	}
	waiting, stop := context.WithCancel(context.Background()) // without the request's trace
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() {
		for wait := timeout; sleep(waiting, wait); {
			silence := time.Since(*moved.Load())
			if wait = timeout - silence; wait > 0 {
				continue
			}
			wait = timeout / 2
			working := slow() && silence < longestSilence && e.alive(waiting, timeout/2)
			if !working && waiting.Err() == nil && time.Since(*moved.Load()) >= timeout {
				cancel(errSilent)
				return
			}
		}
	})
	return e.http.Do(req)
}

// alive reports whether the node has answered another request within timeout, or does so now. On a full link one attempt can fail.
func (e *endpoint) alive(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !e.heardWithin(timeout) {
		// One request asks for all. A thousand of them would time out in the queue for the probes' connection.
		if e.asking.CompareAndSwap(false, true) {
			answered := e.answers(ctx, "/livez", timeout)
			if answered {
				e.heard.Store(new(time.Now()))
			}
			e.asking.Store(false)
			if answered {
				return true
			}
		}
		if !sleep(ctx, timeout/20) {
			return e.heardWithin(timeout)
		}
	}
	return true
}

// answers reports whether the node responds with 200 to a request that takes no time.
func (e *endpoint) answers(ctx context.Context, path string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		e.local.Store(hostOf(info.Conn.LocalAddr()) == hostOf(info.Conn.RemoteAddr()))
	}}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, e.prefix+path, nil)
	if err != nil {
		return false
	}
	resp, err := e.probe.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, maxProblem) // so that the connection is kept
	return resp.StatusCode == http.StatusOK
}

func hostOf(addr net.Addr) string {
	host, _, _ := net.SplitHostPort(addr.String()) // other kinds of address are local
	return host
}
