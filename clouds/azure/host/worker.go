package host

import (
	"bufio"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

var (
	//go:embed worker.cjs
	nodeWorker []byte
	//go:embed worker.py
	pythonWorker []byte
)

// maxLine bounds a message of the worker, whose bytes are in Base64.
const maxLine = 2 * maxBody

// worker is the process that runs the functions. The two exchange the messages of Azure's worker protocol, as lines
// of JSON on a Unix socket. The first is a loadRequest. Each later one has an ID, which its reply repeats.
type worker struct {
	// python tells the languages apart, and legacy the model of function.json for Node.js.
	python, legacy bool
	listener       net.Listener
	conn           net.Conn
	// writing is held while a message is sent.
	writing chan struct{}

	mu     sync.Mutex
	lastID uint64
	// waiting holds a channel for each call without a reply, even if its caller has timed out.
	waiting map[uint64]chan *reply
	// overdue holds the IDs of the latter.
	overdue map[uint64]bool
}

type loadRequest struct {
	Directory string `json:"directory"`
	// Functions are those with a function.json.
	Functions []declaration `json:"functions"`
	LogLevel  string        `json:"logLevel"`
}

// request is a call or, without a function, a ping.
type request struct {
	ID           uint64          `json:"id"`
	Function     string          `json:"function,omitempty"`
	RequestID    string          `json:"requestId"`
	InvocationID string          `json:"invocationId"`
	Inputs       []namedData     `json:"inputData"`
	Metadata     map[string]data `json:"triggerMetadata"`
	TraceParent  string          `json:"traceParent,omitempty"`
	Retry        *retryContext   `json:"retryContext,omitempty"`
}

type retryContext struct {
	RetryCount    int `json:"retryCount"`
	MaxRetryCount int `json:"maxRetryCount"`
}

type reply struct {
	ID    uint64
	Error *covey.Error
	// Outputs are by the binding's name, which is $return for the handler's result.
	Outputs map[string]data

	// The rest answers the loadRequest. StreamPort is that of the library's web server, or 0.
	Functions  []declaration
	Legacy     bool
	StreamPort int
}

// prepareWorker writes the worker's program, and puts its command and its variables in setup.
func prepareWorker(setup *runtimesdk.Setup) (*worker, error) {
	w := &worker{python: setup.Handler == language.Python, writing: make(chan struct{}, 1), waiting: map[uint64]chan *reply{}, overdue: map[uint64]bool{}}
	program, name, interpreter := nodeWorker, "worker.cjs", "node "+stdio.NodeHeapFlag(int64(setup.Memory))
	defaults := map[string]string{"FUNCTIONS_WORKER_RUNTIME": "node", "NODE_PATH": filepath.Join(setup.Code, LibraryDir, "node_modules")}
	if w.python {
		program, name, interpreter = pythonWorker, "covey_azure_worker.py", "python3 -u"
		defaults = map[string]string{"FUNCTIONS_WORKER_RUNTIME": "python"}
	} else if setup.Handler != language.NodeJS {
		return nil, covey.Errorf("BadHandler", "the handler of a function app is its language, nodejs or python, and not %q; remove the setting", setup.Handler)
	}
	defaults["AzureWebJobsScriptRoot"] = setup.Code
	defaults["AZURE_FUNCTIONS_ENVIRONMENT"] = "Production"
	for name, value := range defaults {
		if setup.Env.Get(name) == "" {
			setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: value})
		}
	}
	dir, err := os.MkdirTemp("", ".azure-")
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, "s")
	if w.listener, err = net.Listen("unix", socket); err != nil {
		return nil, err
	}
	setup.Handler = fmt.Sprintf("%s '%s' '%s'", interpreter, filepath.Join(dir, name), socket)
	return w, os.WriteFile(filepath.Join(dir, name), program, 0o600)
}

// load has the worker import the app. The node enforces the start timeout, and the instance exits with the worker.
func (w *worker) load(in loadRequest) (_ *reply, err error) {
	w.conn, err = w.listener.Accept()
	_ = w.listener.Close() // so the functions cannot connect
	if err != nil {
		return nil, fmt.Errorf("wait for the worker: %w", err)
	}
	loaded := make(chan *reply, 1)
	w.waiting[0] = loaded
	go w.read()
	if _, err := w.conn.Write(append(encode(in), '\n')); err != nil {
		return nil, fmt.Errorf("write to the worker: %w", err)
	}
	index := <-loaded
	if index.Error != nil {
		return nil, index.Error
	}
	w.legacy = index.Legacy
	return index, nil
}

// read passes on the worker's replies. After an error it closes the connection, which ends the worker and so the instance.
func (w *worker) read() {
	defer w.conn.Close()
	lines := bufio.NewScanner(w.conn)
	lines.Buffer(make([]byte, 64<<10), maxLine)
	for lines.Scan() {
		r := new(reply)
		if err := json.Unmarshal(lines.Bytes(), r); err != nil { // the ID has been read, if the JSON is valid
			r.Error = covey.Errorf("BadOutput", "the function has returned a value that the host cannot read: %v", err)
		}
		w.mu.Lock()
		caller := w.waiting[r.ID]
		delete(w.waiting, r.ID)
		delete(w.overdue, r.ID)
		w.mu.Unlock()
		if caller != nil {
			caller <- r
		}
	}
	if err := lines.Err(); err != nil {
		fmt.Fprintf(os.Stderr, "covey: read from the worker: %v; the outputs of a call may have %d MiB\n", err, maxBody>>20)
	}
}

// call waits for the reply to a request. If the handler has failed, the error is a *covey.Error with Unhandled.
func (w *worker) call(ctx context.Context, in *request) (map[string]data, error) {
	select {
	case w.writing <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	answer := make(chan *reply, 1)
	w.mu.Lock()
	w.lastID++
	in.ID = w.lastID
	w.waiting[in.ID] = answer
	w.mu.Unlock()
	deadline, _ := ctx.Deadline()
	_ = w.conn.SetWriteDeadline(deadline) // the write reports a closed connection
	_, err := w.conn.Write(append(encode(in), '\n'))
	<-w.writing
	if err != nil {
		_ = w.conn.Close() // it may hold half a message
		return nil, fmt.Errorf("write to the worker: %w", err)
	}
	select {
	case r := <-answer:
		if r.Error != nil {
			r.Error.Unhandled = true
			r.Error.Stack = strings.Trim(strings.TrimPrefix(r.Error.Stack, r.Error.Error()), "\n") // Node.js repeats the message
			return nil, r.Error
		}
		return r.Outputs, nil
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.waiting[in.ID] != nil && in.Function != "" {
			w.overdue[in.ID] = true
		}
		return nil, ctx.Err()
	}
}

// healthy reports whether the worker answers, and has no handler that has outlived its call.
func (w *worker) healthy(ctx context.Context) bool {
	_, err := w.call(ctx, new(request))
	w.mu.Lock()
	defer w.mu.Unlock()
	return err == nil && len(w.overdue) == 0
}
