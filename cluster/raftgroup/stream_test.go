package raftgroup

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/test/testenv"
)

// pipeEnd is a connection to a peer that is not there.
type pipeEnd struct {
	net.Conn
	unimplemented
}

type unimplemented struct{ peernet.PeerConn }

func (pipeEnd) Peer() NodeID { return "n" }

func TestRequestMayBeSlowButMustKeepMoving(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		near, far := net.Pipe()
		s := &stream{stallMax: 10 * time.Second, suspect: func(NodeID, time.Time) bool { return false }}
		c := &raftConn{PeerConn: pipeEnd{Conn: near}, stream: s}
		go func() { // ends after ten parts
			for range 10 {
				time.Sleep(9 * time.Second)
				_, _ = io.CopyN(io.Discard, far, progressBytes)
			}
		}()
		check(t, c.SetDeadline(time.Now().Add(s.stallMax)))
		if n, err := c.Write(make([]byte, 11*progressBytes)); n != 10*progressBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	})
}
