package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
)

// PluginMain runs the runtime `plugin`, for gRPC plugins that are not one static binary.
// It waits for SETUP and then replaces the process with the program that the handler names.
// That program prints the handshake and talks to the node directly. PluginMain does not return.
func PluginMain() {
	conn := os.NewFile(3, "node")
	setup, err := readSetup(conn)
	if errors.Is(err, io.EOF) {
		os.Exit(0) // the node did not need this process
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "covey: wait for the node:", err)
		os.Exit(1)
	}
	err = execPlugin(setup)
	// The plugin did not start, so select frames to tell the node why.
	fmt.Print(frame.Handshake)
	body := (&frame.Failure{Kind: frame.KindInit, Type: "BadPlugin", Message: err.Error()}).AppendTo(nil)
	_, _ = conn.Write(append(frame.Header{Type: frame.ErrorReply, Length: uint32(len(body))}.AppendTo(nil), body...))
	os.Exit(1)
}

func readSetup(conn *os.File) (*frame.Setup, error) {
	frames := frame.NewReader(conn, new(frame.Pool))
	for {
		h, payload, err := frames.Next()
		if err != nil {
			return nil, err
		}
		if h.Type == frame.SetupFrame {
			setup := new(frame.Setup)
			return setup, setup.Parse(payload.Bytes()[h.Head:])
		}
	}
}

// execPlugin returns only if it fails.
func execPlugin(setup *frame.Setup) error {
	program, err := resolve(setup, nil)
	if err != nil {
		return err
	}
	if err := os.Chdir(program.dir); err != nil {
		return err
	}
	// Base hides the handshake's and the sandbox's variables, which this program needs.
	env := stdio.Base(os.Environ(), setup)
	for _, v := range os.Environ() {
		if strings.HasPrefix(v, "COVEY_") || strings.HasPrefix(v, "PLUGIN_") {
			env = append(env, v)
		}
	}
	err = syscall.Exec(program.path, program.args, env)
	return fmt.Errorf("execute %s: %w; check that its interpreter is installed on the node", program.args[0], err)
}
