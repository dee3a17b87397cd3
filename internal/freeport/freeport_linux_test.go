package freeport

import (
	"fmt"
	"net"
	"testing"
)

func TestReservedAndBoundPortsAreLeftOut(t *testing.T) {
	t.Parallel()
	port, release, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := reserve(port); err == nil {
		t.Errorf("port %d was reserved twice", port)
	}
	l, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	release()
	if _, err := reserve(port); err == nil {
		t.Errorf("port %d was reserved while it was bound", port)
	}
}
