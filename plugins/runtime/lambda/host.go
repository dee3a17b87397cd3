package lambda

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	pythonruntime "github.com/covey-dev/covey/plugins/runtime/python"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/plugins/sdk/node"
	pythonsdk "github.com/covey-dev/covey/plugins/sdk/python"
)

// Main is the entry point of the runtime process. It does not return.
func Main() {
	h, err := newHost()
	if err != nil {
		fmt.Fprintln(os.Stderr, "lambda:", err)
		os.Exit(1)
	}
	runtimesdk.Serve(h.load)
}

// host manages one instance's program and its calls in flight.
type host struct {
	api     *server
	journal *journal
	child   *child
	clients string // directory of the fallback clients
	plane   int    // a copy of the data plane's descriptor, for handOver; -1 if there is none

	// Set by load before the program starts.
	setup    *runtimesdk.Setup
	identity identity

	mu      sync.Mutex
	polls   []*poll          // guarded by mu; oldest first
	queue   []*call          // guarded by mu; not yet delivered to the program
	running map[string]*call // guarded by mu; awaiting a response, by request id
	last    string           // guarded by mu; id of the last completed call
	run     *programRun      // guarded by mu; the running program
}

// newHost does all the function-independent setup, so that it happens during
// prewarming.
func newHost() (*host, error) {
	// Relaying one call at a time gains nothing from a second CPU, and the handoffs
	// would take a third of the time.
	runtime.GOMAXPROCS(1)
	h := &host{journal: &journal{to: os.Stderr}, running: make(map[string]*call), plane: copyDataPlane()}
	var err error
	if h.clients, err = writeClients(); err != nil {
		return nil, err
	}
	if h.child, err = newChild(h.journal); err != nil {
		return nil, err
	}
	h.identity.prepare()
	if h.api, err = newServer(h); err != nil {
		return nil, err
	}
	return h, h.api.warmUp()
}

// writeClients writes the fallback clients to a new temporary directory.
func writeClients() (string, error) {
	dir, err := os.MkdirTemp(os.Getenv("HOME"), ".lambda-")
	if err != nil {
		return "", fmt.Errorf("write clients: %w", err)
	}
	sources := map[string]string{
		pythonClient: pythonSource, "covey_hold.py": pythonsdk.Hold(), "snapshot_restore_py.py": pythonruntime.SnapshotHooks(),
		nodeClient: nodeSource, "covey-hold.cjs": node.Hold(),
	}
	for name, text := range sources {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return "", fmt.Errorf("write clients: %w", err)
		}
	}
	return dir, nil
}

// load starts the function's program and waits for its first poll.
func (h *host) load(_ context.Context, setup *runtimesdk.Setup) (runtimesdk.Handler, error) {
	program, err := choose(setup, h.clients)
	switch {
	case err != nil && setup.Preparing:
		return nil, nil // The environment is unknown during preparation; the first call reports any error.
	case err != nil:
		return nil, err
	case setup.Preparing:
		return nil, prepare(setup, program, h.clients)
	}
	extensions, _ := os.ReadDir("/opt/extensions") // of an image or the layers
	for _, e := range extensions {
		fmt.Fprintf(os.Stderr, "covey: the extension %q does not run, because Covey has no Lambda extensions\n", e.Name())
	}
	if setup.Concurrency > 1 {
		runtime.GOMAXPROCS(min(runtime.NumCPU(), int(setup.Concurrency)))
	}
	if setup.Preload {
		if err := program.preload(); err != nil {
			return nil, err
		}
	}
	h.setup = setup
	h.identity.setFunction(setup)
	if wrapper := setup.Env.Get("AWS_LAMBDA_EXEC_WRAPPER"); wrapper != "" && program.family != provided {
		program.path = wrapper
		program.args = append([]string{wrapper}, program.args...)
	}
	env := h.identity.environment(setup, program, h.api)
	if setup.Preload {
		return nil, h.handOver(program, env)
	}
	h.child.use(program, env, setup.Code)
	if err := h.start(); err != nil {
		return nil, err
	}
	return h.handle, nil
}

// handle runs one call.
func (h *host) handle(ctx context.Context, payload []byte, w io.Writer) ([]byte, error) {
	c := newCall(ctx, payload, w)
	h.submit(c)
	r := <-c.done
	h.report(c)
	return r.body, r.err
}

// File names of the fallback runtime interface clients, used when a package lacks
// AWS's.
const (
	pythonClient = "covey_lambda.py"
	nodeClient   = "covey-lambda.cjs"
)

var (
	//go:embed client/covey_lambda.py
	pythonSource string
	//go:embed client/covey-lambda.cjs
	nodeSource string
)
