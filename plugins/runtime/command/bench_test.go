package command

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// open starts the runtime and waits for its first response.
func open(b testing.TB, s *plugins.Setup, output io.Writer) (*plugins.Conn, *exec.Cmd) {
	b.Helper()
	local, remote, err := plugins.Pair()
	if err != nil {
		b.Fatal(err)
	}
	defer remote.Close()
	cmd := exec.Command(os.Args[0])
	cmd.Env = []string{
		envBeRuntime + "=1", "TMPDIR=" + b.TempDir(), "PATH=" + os.Getenv("PATH"), "COVEY_PLUGIN=1",
	}
	cmd.ExtraFiles, cmd.Stderr = []*os.File{remote}, output
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	conn := plugins.NewConn(local, plugins.ConnConfig{})
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = conn.Close()
		_ = cmd.Wait()
	})
	s.Concurrency, s.Timeout = 1, time.Minute
	if err := conn.Setup(s); err != nil {
		b.Fatal(err)
	}
	ask(b, conn, nil)
	return conn, cmd
}

func ask(b testing.TB, conn *plugins.Conn, body []byte) {
	reply, err := conn.Invoke(b.Context(), &plugins.Call{Body: body})
	if err != nil {
		b.Fatal(err)
	}
	if reply.Stream != nil {
		_ = reply.Stream.Close()
	}
	reply.Release()
}

// BenchmarkProcess measures a stdio call to cat. BenchmarkBareProcess is the baseline
// without the runtime.
func BenchmarkProcess(b *testing.B) {
	conn, _ := open(b, &plugins.Setup{Code: b.TempDir(), Handler: "/bin/cat"}, nil)
	event := bytes.Repeat([]byte("x"), 100)
	for b.Loop() {
		ask(b, conn, event)
	}
}

func BenchmarkBareProcess(b *testing.B) {
	event := bytes.Repeat([]byte("x"), 100)
	for b.Loop() {
		cmd := exec.Command("/bin/cat")
		cmd.Stdin = bytes.NewReader(event)
		if out, err := cmd.Output(); err != nil || len(out) != len(event) {
			b.Fatal(out, err)
		}
	}
}
