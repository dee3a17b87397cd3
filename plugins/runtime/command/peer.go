package command

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"

	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// servePeers serves container.PeerSocket until this process exits, and so also while the server starts and stops.
func (s *server) servePeers(setup *runtimesdk.Setup) error {
	at, err := netip.ParseAddrPort(setup.Env.Get(container.PeerListenVariable))
	if err != nil || !s.web.OwnNetwork {
		return nil // the others connect directly, if at all
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(os.Getenv(socketDirKey), container.PeerSocket)})
	if err != nil {
		return fmt.Errorf("listen for other instances: %w", err)
	}
	go serveDials(l, func(node *net.UnixConn) {
		if conn, err := dialInside(at); err == nil {
			sendConn(node, conn)
		} else if _, err := node.Write([]byte{0}); err != nil {
			_ = node.Close()
		}
	})
	return nil
}

// sendConn passes a TCP connection to the node, and closes this process's descriptor.
func sendConn(node *net.UnixConn, conn net.Conn) {
	defer conn.Close()
	raw, _ := conn.(*net.TCPConn).SyscallConn() // fails only for a nil connection
	_ = raw.Control(func(fd uintptr) {
		if _, _, err := node.WriteMsgUnix([]byte{0}, syscall.UnixRights(int(fd)), nil); err != nil {
			_ = node.Close() // or the node would wait for this reply
		}
	})
}
