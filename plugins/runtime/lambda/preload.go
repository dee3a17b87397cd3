package lambda

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
	pythonruntime "github.com/covey-dev/covey/plugins/runtime/python"
)

const (
	// preloadStart runs covey_preload.py from the directory given as the first argument. The second
	// has the runtime python's modules.
	preloadStart = "import sys; sys.path[:1] = sys.argv[1:]; del sys.argv[1:]; import covey_preload; del sys.path[1]; covey_preload.main()"
	envHandover  = "_COVEY_LAMBDA_HANDOVER"
	dataPlaneFD  = 3
)

//go:embed client/covey_preload.py
var preloadSource string

// handover is what covey_preload.py needs to continue the conversation with the node.
type handover struct {
	Plane     int    `json:"plane"`
	Memory    uint64 `json:"memory"`
	TimeoutMS int64  `json:"timeout_ms"`
	ARN       string `json:"arn"`
	// These are the constants of package asserted.
	ClientContext string `json:"client_context"`
	FencingToken  string `json:"fencing_token"`
	InputName     string `json:"input_name"`
	SenderPrefix  string `json:"sender_prefix"`
}

// copyDataPlane returns a second descriptor for the socket to the node, because the SDK closes the
// first. It returns -1 if no node has started this process, which the SDK then reports.
func copyDataPlane() int {
	fd, err := unix.FcntlInt(dataPlaneFD, unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	return fd
}

// preload makes p fork its workers after the import.
func (p *program) preload() error {
	if p.family != python {
		return invalidPackage("preload works only for a Python handler, but this package is of the kind %q; remove preload", p.family)
	}
	workers := filepath.Join(p.scratch, "preload")
	modules, err := fs.Sub(pythonruntime.Files(), "lib")
	if err != nil {
		return fmt.Errorf("write workers: %w", err)
	}
	if err := os.CopyFS(workers, modules); err != nil {
		return fmt.Errorf("write workers: %w", err)
	}
	if err := os.WriteFile(filepath.Join(workers, "covey_preload.py"), []byte(preloadSource), 0o644); err != nil {
		return fmt.Errorf("write workers: %w", err)
	}
	p.args = []string{p.path, "-c", preloadStart, p.clients, workers}
	return nil
}

// handOver replaces this process with the program, which sends READY and serves the node from then on.
// The node sends no call before READY, because the concurrency is above 1. handOver returns only if it fails.
func (h *host) handOver(p *program, env []string) error {
	given, _ := json.Marshal(handover{ // numbers and strings always encode
		Plane: h.plane, Memory: h.setup.Memory, TimeoutMS: h.setup.Timeout.Milliseconds(), ARN: h.identity.arn,
		ClientContext: asserted.ClientContext, FencingToken: asserted.FencingToken, InputName: frame.AttributeInputName, SenderPrefix: asserted.SenderPrefix,
	})
	if _, err := unix.FcntlInt(uintptr(h.plane), unix.F_SETFD, 0); err != nil {
		return fmt.Errorf("pass on the data plane: %w", err)
	}
	if err := unix.Dup2(unix.Stderr, unix.Stdout); err != nil { // as on Lambda, they share one pipe
		return fmt.Errorf("merge output: %w", err)
	}
	if err := os.Chdir(h.setup.Code); err != nil {
		return fmt.Errorf("enter the package: %w", err)
	}
	err := syscall.Exec(p.path, p.args, append(env, envHandover+"="+string(given)))
	return invalidPackage("start %s: %v", p.path, err) //nolint:errorlint // It goes to the deployer as text.
}
