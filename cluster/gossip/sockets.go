package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/covey-dev/covey/internal/backoff"
)

// sockets is the gossip port, for TCP and UDP. It replaces memberlist.NetTransport, which
// allocates 64 KiB for each packet: a stranger's tiny packets kept the garbage collector busy.
type sockets struct {
	addr    *net.TCPAddr
	tcp     *net.TCPListener
	udp     *net.UDPConn
	streams chan net.Conn
	packets chan *memberlist.Packet
	stop    context.CancelFunc
	wg      sync.WaitGroup
}

// bind opens both sockets. The caller must receive from streams until close has returned.
func bind(host string, port int, logger *log.Logger) (*sockets, error) {
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(host), Port: port})
	if err != nil {
		return nil, err
	}
	s := &sockets{addr: tcp.Addr().(*net.TCPAddr), tcp: tcp, streams: make(chan net.Conn), packets: make(chan *memberlist.Packet)}
	if s.udp, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(host), Port: s.addr.Port}); err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	_ = s.udp.SetReadBuffer(2 << 20) // a smaller one only drops more of a burst
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	repeat := func(step func() error) {
		for ctx.Err() == nil {
			if err := step(); err != nil && ctx.Err() == nil { // probably out of file descriptors
				logger.Printf("[WARN] gossip port: %v", err)
				backoff.Sleep(ctx, 50*time.Millisecond)
			}
		}
	}
	buf := make([]byte, 64<<10)
	s.wg.Go(func() { repeat(s.accept) })
	s.wg.Go(func() { repeat(func() error { return s.receive(ctx, buf) }) })
	return s, nil
}

func (s *sockets) accept() error {
	c, err := s.tcp.Accept()
	if err == nil {
		s.streams <- c
	}
	return err
}

func (s *sockets) receive(ctx context.Context, buf []byte) error {
	n, from, err := s.udp.ReadFrom(buf)
	if err != nil || n == 0 {
		return err
	}
	select {
	case s.packets <- &memberlist.Packet{Buf: bytes.Clone(buf[:n]), From: from, Timestamp: time.Now()}:
	case <-ctx.Done():
	}
	return nil
}

// PacketCh implements memberlist.Transport.
func (s *sockets) PacketCh() <-chan *memberlist.Packet { return s.packets }

// WriteTo implements memberlist.Transport.
func (s *sockets) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", address)
	if err == nil {
		_, err = s.udp.WriteTo(b, to)
	}
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (s *sockets) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return s.WriteTo(b, a.Addr)
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (s *sockets) FinalAdvertiseAddr(host string, port int) (net.IP, int, error) {
	ip := net.ParseIP(host)
	if host == "" {
		ip = s.addr.IP
		port = s.addr.Port
	}
	if ip == nil || ip.IsUnspecified() {
		return nil, 0, fmt.Errorf("%s has no address to advertise", s.addr)
	}
	if short := ip.To4(); short != nil {
		ip = short
	}
	return ip, port, nil
}

func (s *sockets) close() {
	s.stop()
	_ = s.tcp.Close()
	_ = s.udp.Close() // these fail only the second time
	s.wg.Wait()
}
