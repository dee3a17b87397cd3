package executor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/sibling"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
)

// processLauncher starts instances through go-plugin, as sandboxed processes.
type processLauncher struct {
	sandbox  *sandbox.Sandbox
	code     func(ctx context.Context, digest string) (*os.File, error)
	hosts    *runtimes.Pool
	host     func(ctx context.Context, caller Guest, call *plugins.HostCall) (*plugins.HostReply, error)
	attach   func(Guest) Attachment
	scratch  func(app string, bytes uint64) (release func(), err error)
	siblings *sibling.Exchange
	maxBody  int
	budget   *budget.Budget
	health   health
	log      zerolog.Logger
	buffers  frame.Pool
	nodejs   string // the major version on this machine, or ""
}

var (
	_ launcher = (*processLauncher)(nil)
	_ machine  = (*sandbox.Sandbox)(nil)
	_ process  = (*sandbox.Process)(nil)
	_ plane    = (*plugins.Client)(nil)
)

// spawned holds a new process and its resources.
type spawned struct {
	process *sandbox.Process
	conn    *net.UnixConn
	setup   *plugins.Setup // sent before any call; may be nil
	release func()         // called after the process exits; may be nil

	fetch, spawn time.Duration // time taken to get the code and the process
}

func (l *processLauncher) hold(ctx context.Context, spec *Spec) (release func(), _ error) {
	if spec.traits().Code != runtimeinfo.Binary {
		return l.hosts.Hold(ctx, spec.function())
	}
	code, err := l.code(ctx, spec.Digest)
	if err != nil {
		return nil, fmt.Errorf("open code: %w", err)
	}
	return func() { _ = code.Close() }, nil // read only
}

// function describes the version to package runtimes.
func (s *Spec) function() runtimes.Function {
	return runtimes.Function{
		App: s.App, Runtime: s.Runtime, Digest: s.Digest, Handler: s.Handler, Image: s.Image, Parts: s.Parts,
		Base: s.Base, SharedLayer: s.SharedLayer, Scratch: s.Scratch,
	}
}

// launch has go-plugin start the instance's process and negotiate its protocol. From
// here on, the process's output goes to the instance's log.
func (l *processLauncher) launch(ctx context.Context, in *instance) (*launched, error) {
	spawn := l.takeRuntime
	if in.spec.traits().Code == runtimeinfo.Binary {
		spawn = l.execute
	}
	mounts, unstage, err := l.stage(in)
	if err != nil {
		return nil, err
	}
	var sp *spawned
	stdout := in.log.Writer(logs.Stdout)
	stderr := in.log.Writer(logs.Stderr)
	config := plugins.ClientConfig{
		ConnConfig: plugins.ConnConfig{
			Logger: l.log, MaxBody: l.maxBody, Pool: &l.buffers, Reserve: l.reserver(in.spec.App),
			AdmitWorker: func() error { return in.p.e.lacks(l.sandbox.Shortage(0)) },
		},
		FlushOutput: in.log.Flush, Stdout: stdout, Stderr: stderr, TempDir: l.sandbox.TempDir(),
		Web: in.spec.traits().WebServer, HostsEvents: in.spec.traits().HostsEvents, ClientHeader: in.spec.traits().ClientHeader,
		Spawn: func(ctx context.Context, filter plugins.HandshakeFilter) (_ plugins.Spawned, err error) {
			if sp, err = spawn(ctx, in, mounts, filter); err != nil {
				return plugins.Spawned{}, err
			}
			in.spawned <- sp.process
			in.log.Start()
			return plugins.Spawned{Process: sp.process, Conn: sp.conn, Setup: sp.setup}, nil
		},
	}
	guest := Guest{Spec: in.spec, Env: in.secrets.Env, Policy: in.policy, Call: in.log.Anonymous, Log: in.log.Notice}
	if l.host != nil {
		config.Host = func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
			parent := in.log.Lineage(call.RequestID)
			call.Depth = parent.Depth
			call.Backlog = parent.Backlog
			call.Queue = parent.Queue
			call.Group = parent.Group
			call.RequestID = cmp.Or(parent.RequestID, call.RequestID)
			if parent.Task != "" && awaitsCalls(call) {
				defer in.p.e.functionLimiters.of(in.p.e, in.p.key).awaitCalls(call.RequestID, parent.Task)()
			}
			return l.host(ctx, guest, call)
		}
	}
	if l.attach != nil {
		in.attached = l.attach(guest)
	}
	client, err := plugins.Start(ctx, config)
	if err != nil {
		in.attached.release()
		in.sibling.Leave()
		unstage()
		in.log.Close()
		return nil, err
	}
	return &launched{
		process:   sp.process,
		plane:     client,
		health:    l.health,
		hung:      client.Hung,
		written:   sp.process.Written,
		listeners: sp.process.Listeners,
		dir:       sp.process.Dir(),
		link:      sp.process.Network(),
		fetch:     sp.fetch,
		spawn:     sp.spawn,

		linkInput:       sp.process.LinkInput,
		takesInputFiles: client.TakesInputFiles,
		tasks:           client.Tasks,
		close: func() {
			in.attached.release()
			in.sibling.Leave()
			unstage()
			in.log.Close()
			if sp.release != nil {
				sp.release()
			}
		},
	}, nil
}

// stage reserves an instance's scratch disk and provides its secret files. unstage undoes both.
func (l *processLauncher) stage(in *instance) (mounts []sandbox.Mount, unstage func(), err error) {
	mounts, remove, err := l.stageSecrets(in)
	if err != nil || l.scratch == nil || in.spec.Scratch == 0 {
		return mounts, remove, err
	}
	release, err := l.scratch(in.spec.App, uint64(in.spec.Scratch))
	if err != nil {
		remove()
		return nil, nil, err
	}
	return mounts, func() { remove(); release() }, nil
}

// reserver charges the messages of an instance to its app.
func (l *processLauncher) reserver(app string) frame.ReserveFunc {
	return func(t frame.Type, _ []byte, size int64) (func(), error) {
		share := budget.Share{Kind: budget.Result, Name: app}
		if t == frame.HostCallRequest {
			share.Kind = budget.App
		}
		return l.budget.Reserve(share, size)
	}
}

// execute starts the function's own binary.
func (l *processLauncher) execute(ctx context.Context, in *instance, mounts []sandbox.Mount, filter plugins.HandshakeFilter) (*spawned, error) {
	begun := time.Now()
	code, err := l.code(ctx, in.spec.Digest)
	if err != nil {
		return nil, fmt.Errorf("open code: %w", err)
	}
	defer code.Close() // read-only, so the error does not matter
	fetched := time.Now()
	ours, theirs, err := plugins.Pair()
	if err != nil {
		return nil, fmt.Errorf("open data plane: %w", err)
	}
	defer theirs.Close() // the process has its own copy
	stdout, err := in.log.Pipe(logs.Stdout, filter)
	if err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	defer stdout.Close()
	stderr, err := in.log.Pipe(logs.Stderr, nil)
	if err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	defer stderr.Close()
	p, err := l.sandbox.Start(ctx, sandbox.Spec{
		Instance: in.id,
		Code:     code,
		Args:     []string{in.spec.Function},
		Env:      append(functionEnvironment(in, runtimes.DefaultEnvironment(), nil), plugins.Environment()...),
		Mounts:   mounts,
		DirEnv:   plugins.SocketDirKey,
		Files:    []*os.File{theirs},
		Stdout:   stdout,
		Stderr:   stderr,
		Memory:   in.limit,
		Scratch:  in.spec.Scratch,
		MinLevel: in.spec.MinLevel,
		Network:  new(in.networkOwner()),
	})
	if err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	return &spawned{process: p, conn: ours, fetch: fetched.Sub(begun), spawn: time.Since(fetched)}, nil
}

// takeRuntime takes a process of the version's runtime and builds its SETUP message.
func (l *processLauncher) takeRuntime(ctx context.Context, in *instance, mounts []sandbox.Mount, filter plugins.HandshakeFilter) (*spawned, error) {
	spec := in.spec
	if level := l.sandbox.Level(); level < spec.MinLevel {
		return nil, fmt.Errorf("%w: %v is required, this node has %v", sandbox.ErrLevel, spec.MinLevel, level)
	}
	f := spec.function()
	f.Memory = in.limit
	f.Heap = in.heap
	f.Mounts = mounts
	h, err := l.hosts.Take(ctx, f)
	if err != nil {
		return nil, err
	}
	in.p.python.Store(h.PythonHandler)
	if h.Image != nil {
		in.volumes = h.Image.Volumes
	}
	if h.Image != nil && len(mounts) > 0 {
		uid, gid := container.Owner(h.Image.User, h.Process.Open)
		err = h.Process.GiveSecrets(mounts, uid, gid)
	}
	if err := errors.Join(err, in.log.Adopt(logs.Stdout, h.Stdout, filter), in.log.Adopt(logs.Stderr, h.Stderr, nil)); err != nil {
		h.Process.Kill()
		h.Release()
		return nil, errors.Join(err, h.Conn.Close())
	}
	peerEnv := l.joinSiblings(in, h.Process)
	if link := h.Process.Network(); link != nil {
		link.Assign(in.networkOwner())
	}
	setup := &plugins.Setup{
		App: spec.App, Function: spec.Function, Version: spec.Version, Handler: spec.Handler, Code: h.Code, Cache: h.Cache,
		Memory: uint64(in.heap), Timeout: spec.Timeout, Concurrency: uint32(cmp.Or(spec.Concurrency, state.SharedConcurrency)),
		Preload: spec.Preload,
	}
	env := functionEnvironment(in, h.Env, h.Image)
	traits := spec.traits()
	switch {
	case !spec.Image && !traits.NativeCommand(): // the others pass flags themselves
	case !l.sandbox.ShowsMemoryLimit(), in.heap < in.limit:
		env = withHeapFlags(env, stdio.HeapVariables(in.heap))
	case in.heap <= smallestNodeHeap && traits.WebServer:
		env = withHeapFlags(env, map[string]string{"NODE_OPTIONS": stdio.NodeHeapFlag(in.heap)})
	}
	if traits.WebServer && !spec.Image {
		env = withHeapFlags(env, youngGeneration(l.nodeVersion(spec), in.heap))
	}
	for _, pair := range env {
		name, value, _ := strings.Cut(pair, "=")
		setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: value})
	}
	if traits.WebServer {
		web := container.Server{Health: spec.Health, Host: spec.HealthHost, StartTimeout: in.p.startTimeout(spec), OwnNetwork: h.Process.Network() != nil}
		web.Trial = spec.trial
		if traits.HostsEvents {
			web.Own = slices.Sorted(maps.Keys(in.secrets.Env))
			web.Provided = in.attached.Env
			web.Nonce = spec.Nonce
			web.Created = spec.Created
			web.StopTimeout = cmp.Or(spec.StopTimeout, state.DefaultStopTimeout)
		}
		if h.Image != nil {
			in.startPeriod = h.Image.HealthcheckStartPeriod
			web.Check = h.Image.Healthcheck
			web.CheckTimeout = h.Image.HealthcheckTimeout
			web.CheckInterval = h.Image.HealthcheckInterval
			web.CheckRetries = h.Image.HealthcheckRetries
		}
		setup.Env = append(append(setup.Env, peerEnv...), web.Variable())
	}
	setup.Env = append(setup.Env, spec.Stdio.Variables()...)
	if spec.StrictResults {
		setup.Env = append(setup.Env, frame.Attribute{Name: "COVEY_STRICT_RESULTS", Value: "1"})
	}
	if spec.ExactValues {
		setup.Env = append(setup.Env, frame.Attribute{Name: "COVEY_EXACT_VALUES", Value: "1"})
	}
	if spec.Extension > 0 { // the runtimes then let the node hold steps; see events/durable
		setup.Env = append(setup.Env, frame.Attribute{Name: "COVEY_DURABLE", Value: "1"})
	}
	if h.SharedLayer != "" {
		setup.Env = append(setup.Env, frame.Attribute{Name: frame.EnvProvidedDir, Value: h.SharedLayer})
	}
	return &spawned{process: h.Process, conn: h.Conn, setup: setup, release: h.Release, fetch: h.Fetched, spawn: h.Spawned}, nil
}

// nodeVersion returns the major version of the Node.js that a function would find, or "".
func (l *processLauncher) nodeVersion(spec *Spec) string {
	if spec.Base.Name == "" {
		return l.nodejs
	}
	if base, _ := language.Parse(spec.Base.Name); base.Name == language.NodeJS {
		return base.Version
	}
	return ""
}

// smallestNodeHeap is the heap that Node.js plans even if it sees a lower limit.
const smallestNodeHeap = 256 << 20

// youngGeneration returns the flag that lets a web server's requests die young. From version 20, Node.js gives
// them only 1 MiB under a limit of 512 MiB (nodejs/node#55487). Older versions may refuse the flag.
func youngGeneration(nodejs string, memory int64) map[string]string {
	if major, _ := strconv.Atoi(nodejs); major < 20 || memory > 2<<30 {
		return nil
	}
	return map[string]string{"NODE_OPTIONS": fmt.Sprint("--max-semi-space-size=", min(max(memory>>20/32, 1), 16))}
}

// withHeapFlags adds the variables that tell programs their memory limit. The function's own
// options come last, so they win.
func withHeapFlags(env []string, flags map[string]string) []string {
	for name, value := range flags {
		i := slices.IndexFunc(env, func(pair string) bool { return strings.HasPrefix(pair, name+"=") })
		if i < 0 {
			env = append(env, name+"="+value)
		} else if strings.HasSuffix(name, "_OPTIONS") {
			env[i] = name + "=" + value + " " + env[i][len(name)+1:]
		}
	}
	return env
}

// LimitsMemory reports whether the sandbox enforces memory limits.
func (l *processLauncher) LimitsMemory() bool {
	return l.sandbox.Level() >= sandbox.LevelFull
}

// functionEnvironment builds a function's environment. Platform variables override the
// function's, which override the defaults. Those come from the image, if it is not nil.
func functionEnvironment(in *instance, defaults map[string]string, img *image.Image) []string {
	spec := in.spec
	own := in.secrets.Env
	ours := map[string]string{
		"COVEY_APP":                   spec.App,
		"COVEY_FUNCTION":              spec.Function,
		"COVEY_VERSION":               strconv.FormatUint(spec.Version, 10),
		"COVEY_FUNCTION_MEMORY_BYTES": strconv.FormatInt(in.limit, 10),
	}
	if spec.trial && spec.Preload { // the runtime then refuses what it otherwise warns of
		ours["COVEY_START_CHECK"] = "1"
	}
	if img != nil {
		defaults = map[string]string{"PATH": container.DefaultPath, "HOSTNAME": sandbox.Hostname}
		for _, pair := range img.Env {
			if name, value, _ := strings.Cut(pair, "="); ours[name] == "" && name != container.Variable && !strings.HasPrefix(name, "COVEY_PEER_") && !plugins.ReservedVariable(name) {
				defaults[name] = value
			}
		}
		config, _ := json.Marshal(container.Config{
			Entrypoint: img.Entrypoint, Cmd: img.Cmd, WorkingDir: img.WorkingDir,
			User: img.User, Ports: img.Ports, Volumes: img.Volumes, StopSignal: img.StopSignal, OwnEntrypoint: spec.Entrypoint,
		})
		ours[container.Variable] = string(config)
	}
	maps.Copy(defaults, in.attached.Env)
	sizeThreadPools(spec, defaults, own)
	if spec.traits().Code == runtimeinfo.Binary {
		// Make the garbage collector work harder before the process is OOM-killed.
		defaults["GOMEMLIMIT"] = strconv.FormatInt(in.limit/10*9, 10)
	}
	env := make([]string, 0, len(ours)+len(defaults)+len(own)+2)
	for name, value := range ours {
		env = append(env, name+"="+value)
	}
	for name, value := range own {
		if _, taken := ours[name]; !taken && !plugins.ReservedVariable(name) {
			env = append(env, name+"="+value)
		}
	}
	for name, value := range defaults {
		if _, taken := own[name]; !taken {
			env = append(env, name+"="+value)
		}
	}
	return env
}
