//go:build linux

package network

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// diagRequest is a netlink message with a struct inet_diag_req_v2; see sock_diag(7).
type diagRequest struct {
	unix.NlMsghdr
	Family, Protocol      uint8
	_                     [6]byte // extensions and states
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	_                     uint32 // interface
	Cookie                int64
}

// Offsets in a reply with a struct inet_diag_msg.
const diagState, diagReceiveQueue = unix.SizeofNlMsghdr + 1, unix.SizeofNlMsghdr + 56

// Unread returns how many bytes from client the instance's TCP server has yet to read, whether or
// not it has accepted the connection. It returns 0 if the kernel does not say, as without the module
// tcp_diag. If l is nil, it looks in the node's own network. It does not block.
func (l *Link) Unread(server, client netip.AddrPort) (bytes int) {
	if l == nil {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
		if err != nil {
			return 0
		}
		defer unix.Close(fd)
		return receiveQueue(fd, server, client)
	}
	raw, _ := l.diag.SyscallConn()       // fails only for a nil file
	_ = raw.Read(func(fd uintptr) bool { // Read admits one caller at a time, and none after Close
		bytes = receiveQueue(int(fd), server, client)
		return true
	})
	return bytes
}

func receiveQueue(fd int, local, remote netip.AddrPort) int {
	req := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, Cookie: -1}
	req.NlMsghdr = unix.NlMsghdr{Len: uint32(binary.Size(req)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if local.Addr().Unmap().Is4() {
		req.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(req.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(req.RemotePort[:], remote.Port())
	copy(req.Local[:], local.Addr().Unmap().AsSlice())
	copy(req.Remote[:], remote.Addr().Unmap().AsSlice())
	message, _ := binary.Append(nil, binary.NativeEndian, &req) // its size is fixed
	if _, err := unix.Write(fd, message); err != nil {
		return 0
	}
	// The kernel replies during the write. If the connection is gone, it describes the listener.
	var reply [diagReceiveQueue + 4]byte
	n, _, _ := unix.Recvfrom(fd, reply[:], unix.MSG_DONTWAIT)
	found := n == len(reply) && binary.NativeEndian.Uint16(reply[4:]) == unix.SOCK_DIAG_BY_FAMILY
	if !found || reply[diagState] == unix.BPF_TCP_LISTEN {
		return 0
	}
	return int(binary.NativeEndian.Uint32(reply[diagReceiveQueue:]))
}
