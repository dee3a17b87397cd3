package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// dialBack checks that this node reaches a joining machine at the address that it advertises. The
// machine has no certificate yet, so it answers with its ID. That catches mistakes, and is not
// meant to authenticate it.
func (c *Cluster) dialBack(ctx context.Context, joiner *clusterpb.Member) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	fail := func(cause error) error {
		return fmt.Errorf("%w: from %s to %s: %w", ErrNoDialBack, c.cfg.Name, joiner.GetPeerAddress(), cause)
	}
	conn, err := c.cfg.dial(ctx, joiner.GetPeerAddress())
	if err != nil {
		return fail(err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	id := make([]byte, len(joiner.GetId()))
	if _, err := io.ReadFull(conn, id); err != nil || string(id) != joiner.GetId() {
		return fail(errors.New("another machine or program has that address"))
	}
	return nil
}

// answerDialBacks sends a node's ID to every client of l. stop closes l and waits for that to end.
func answerDialBacks(l net.Listener, id string) (stop func()) {
	var answering sync.WaitGroup
	answering.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, id) // it fits the socket's buffer, and the caller reports a failure
			_ = conn.Close()
		}
	})
	return func() {
		releasePort(l)
		answering.Wait()
	}
}

// releasePort closes l so that its port can be bound again at once. Closing is not enough while a
// forked child holds a copy of the descriptor.
func releasePort(l net.Listener) {
	if socket, ok := l.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
		}
	}
	_ = l.Close()
}
