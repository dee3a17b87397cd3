package command

import (
	"bufio"
	"context"
	"io"
	"os"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/internal/asserted"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// signalledEngine is an owner whose process prints a line when it is ready, and one for each SIGTERM.
type signalledEngine struct {
	Engine
	lines    *bufio.Reader
	warnings int
}

func (e *signalledEngine) AwaitHandOver(context.Context) error {
	_, err := e.lines.ReadString('\n')
	return err
}

func (e *signalledEngine) StopWarning() string {
	e.warnings++
	return ""
}

func TestStopAfterAHandOverSendsNoSecondSignal(t *testing.T) {
	t.Parallel()
	output, end, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	engine := &signalledEngine{lines: bufio.NewReader(output)}
	s := &server{engine: engine, dead: make(chan struct{})}
	close(s.dead) // so that stop returns
	// The shell runs its traps in the order of the signals' numbers, so it reports any SIGTERM before it exits.
	const script = `trap 'echo SIGTERM' TERM; trap exit WINCH; echo ready; while :; do sleep 0.01; done`
	shell := &executable{path: "/bin/sh", args: []string{"sh", "-c", script}}
	s.process, err = new(processSet).start(shell, os.Environ(), []uintptr{0, end.Fd(), end.Fd()})
	end.Close()
	if err != nil {
		t.Fatal(err)
	}
	s.process.nested = true // so that only the shell gets the signals
	defer s.process.wait()
	defer s.process.kill()
	if _, err := engine.lines.ReadString('\n'); err != nil {
		t.Fatal(err)
	}

	call := covey.NewContext(t.Context(), covey.Invocation{Attributes: map[string]string{asserted.HandOver: "true"}})
	if _, err := s.withHandOver(nil)(call, nil, nil); err != nil || engine.warnings != 1 {
		t.Fatalf("the handover gave %d warnings, and ended with %v", engine.warnings, err)
	}
	s.stop()
	if err := syscall.Kill(s.process.pid, syscall.SIGWINCH); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(engine.lines); len(rest) > 0 || err != nil || engine.warnings != 1 {
		t.Errorf("after the stop, there are %d warnings, and the server wrote %q: %v", engine.warnings, rest, err)
	}
}
