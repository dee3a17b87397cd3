package initproc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"reflect"
	"strings"
	"syscall"
	"testing"
)

// start plays the process: it sends report, and returns the request and the result of Start.
func start(t *testing.T, p *Program, report []byte) ([]byte, error) {
	t.Helper()
	ends, err := SocketPair()
	if err != nil {
		t.Fatal(err)
	}
	conn, err := Conn(ends[0])
	if err != nil {
		t.Fatal(err)
	}
	request := make(chan []byte, 1)
	go func() {
		defer ends[1].Close()
		data, _ := io.ReadAll(ends[1])
		_, _ = ends[1].Write(report)
		request <- data
	}()
	err = errors.Join(p.Start(conn), conn.Close())
	return <-request, err
}

func TestRequestHoldsTheArgumentsOfSystemCalls(t *testing.T) {
	t.Parallel()
	p := &Program{Path: "/bin/cat", Dir: "/", Args: []string{"cat", "", "12345678"}, Env: []string{"A=b"}, UID: 7, GID: 8, Groups: []int{9}}
	request, err := start(t, p, nil)
	if err != nil {
		t.Fatal(err)
	}
	word := binary.LittleEndian.Uint64
	arg := func(call, i int) uint64 { return word(request[1+call*ArgsSize+8*i:]) }
	at := func(address uint64) []byte { return request[1+5*ArgsSize+address-DataAddress:] }
	text := func(address uint64) string { return string(at(address)[:bytes.IndexByte(at(address), 0)]) }
	list := func(address uint64) (all []string) {
		for ; word(at(address)) != 0; address += 8 {
			all = append(all, text(word(at(address))))
		}
		return all
	}
	got := &Program{
		Groups: []int{int(at(arg(0, 1))[0])}[:arg(0, 0)], GID: int(arg(1, 0)), UID: int(arg(2, 0)),
		Dir: text(arg(3, 0)), Path: text(arg(4, 0)), Args: list(arg(4, 1)), Env: list(arg(4, 2)),
	}
	if !reflect.DeepEqual(got, p) {
		t.Errorf("got %+v, want %+v", got, p)
	}
}

func TestFailuresAreErrnos(t *testing.T) {
	t.Parallel()
	report, _ := binary.Append(nil, binary.LittleEndian, []int64{4, -int64(syscall.ENOENT)})
	for want, arg := range map[error]string{syscall.ENOENT: "", syscall.EINVAL: "a\x00b", syscall.E2BIG: strings.Repeat("a", DataSize)} {
		if _, err := start(t, &Program{Args: []string{arg}}, report); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
