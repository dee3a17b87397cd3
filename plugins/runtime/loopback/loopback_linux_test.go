package loopback

import (
	"errors"
	"net"
	"os/exec"
	"syscall"
	"testing"
)

func TestOnlyTheOwnSessionIsTheInstance(t *testing.T) {
	t.Setenv(envNoNamespaces, "1")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	check(err)
	accepted, err := l.Accept()
	check(err)
	defer accepted.Close()
	if !FromInstance(accepted) {
		t.Error("our own connection was refused")
	}

	socket, err := client.(*net.TCPConn).File()
	check(err)
	outsider := exec.CommandContext(t.Context(), "cat")
	outsider.Stdin, outsider.SysProcAttr = socket, &syscall.SysProcAttr{Setsid: true}
	check(outsider.Start())
	t.Cleanup(func() { _ = outsider.Wait() })
	check(errors.Join(socket.Close(), client.Close()))
	if FromInstance(accepted) {
		t.Error("the connection of another session was accepted")
	}
}
