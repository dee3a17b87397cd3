package plugins

import (
	"context"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// dialInstance connects to a socket in an instance's directory. The instance can replace
// the file with a link at any moment, so the check and the dial use one descriptor.
func dialInstance(ctx context.Context, path string) (net.Conn, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return nil, fmt.Errorf("stat %s: %w", path, err)
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFSOCK || stat.Nlink != 1 {
		return nil, fmt.Errorf("%s is a link or not a socket", path)
	}
	// The node is the only client. Without a mount namespace, other instances could connect too.
	defer unix.Unlink(path)
	return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d", fd))
}

// listenForInstance listens at path, in an instance's directory. It prepares the socket at
// staging and then moves it, so chmod cannot follow a link that the instance planted, and
// /proc/net/unix does not reveal path.
func listenForInstance(staging, path string) (net.Listener, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create socket: %w", err)
	}
	file := os.NewFile(uintptr(fd), path)
	defer file.Close() // the listener has its own copy
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: staging}); err != nil {
		return nil, fmt.Errorf("bind %s: %w", staging, err)
	}
	// The instance may run as another user. Its directory keeps all other users out.
	if err := os.Chmod(staging, 0o666); err != nil {
		return nil, err
	}
	if err := os.Rename(staging, path); err != nil {
		return nil, err
	}
	if err := unix.Listen(fd, maxHostCalls); err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	return net.FileListener(file)
}

// acknowledge sends a TCP socket's delayed ACK now. A failure only costs time.
func acknowledge(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }
