package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/initproc"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// These repeat plugins.SocketDirKey and plugins.DialSocket. Importing that package would make
// every instance initialize gRPC.
const socketDirKey, dialSocket = "PLUGIN_UNIX_SOCKET_DIR", "dial.sock"

const (
	envPort = "PORT"

	// Bounds of the readiness polling interval. It adds to cold start latency, so between them it
	// is a twentieth of the time so far. During a long start, it grows to a hundredth.
	minPollInterval, maxPollInterval = time.Millisecond, 5 * time.Millisecond
	// relistenTimeout is how long a server may refuse connections, as during a reload.
	relistenTimeout = 2 * time.Second
)

// server is the web server of an instance.
type server struct {
	host
	engine  Engine // nil for the runtime http
	process *process
	web     container.Server
	address atomic.Pointer[netip.AddrPort] // where the server listens

	spawner *initproc.Spawner // nil unless the server is process 1 and has a HEALTHCHECK
	init    initproc.Program

	reaping  sync.Mutex // keeps the reaper from taking the health check's exit status
	checking int        // guarded by reaping; the pid of the image's health check

	dead     chan struct{} // closed when the process has exited
	stopping atomic.Bool   // the exit is expected
}

// Engine is a web server that a runtime chooses and configures.
type Engine interface {
	// Configure puts the server's command in setup.Handler, where $PORT stands for its port. It may change
	// the variables. ctx carries host calls until the instance exits.
	Configure(ctx context.Context, setup *runtimesdk.Setup, web container.Server) error
	// Ready is called once the server listens, and waits until it has loaded the function. It returns the handler
	// of the calls that are no route's requests. If the server exits meanwhile, so does the instance.
	Ready(ctx context.Context, address netip.AddrPort) (runtimesdk.Handler, error)
}

// stopWarner is an Engine that may lose work when it stops.
type stopWarner interface {
	// StopWarning returns a line for the function's log, or "".
	StopWarning() string
}

// Front is an Engine that is the web server itself. Its command is a worker behind it, with which the instance exits.
type Front interface {
	Engine
	// Address is where it listens, once Configure has returned. Ready is called as soon as the worker has started.
	Address() netip.AddrPort
}

// ServerMain runs the runtime `http`. It does not return.
func ServerMain() { Serve(nil) }

// Serve runs a runtime whose server is an engine. It does not return.
func Serve(engine Engine) {
	adoptOrphans()
	s := &server{host: host{api: startAPI()}, engine: engine, dead: make(chan struct{})}
	runtimesdk.Serve(s.load, covey.OnShutdown(s.stop))
}

// load starts the server and waits until it accepts requests. Without an engine it returns
// no handler, because the node sends its calls to the server.
func (s *server) load(ctx context.Context, setup *runtimesdk.Setup) (runtimesdk.Handler, error) {
	if setup.Preparing {
		return nil, compilePython(ctx, setup)
	}
	image, err := container.From(setup)
	if err != nil {
		return nil, err
	}
	if s.web, err = container.ServerFrom(setup); err != nil {
		return nil, err
	}
	if s.engine != nil {
		if err := s.engine.Configure(ctx, setup, s.web); err != nil {
			return nil, err
		}
	}
	port, release, err := choosePort(setup, image)
	if err != nil {
		return nil, fmt.Errorf("choose a port: %w", err)
	}
	defer release()
	if needsShell(setup.Handler) {
		return nil, covey.Errorf("BadHandler", "the command needs a shell; write it as: sh -c '%s'", strings.ReplaceAll(setup.Handler, "'", `'\''`))
	}
	search := newPortSearch(setup, image, port, s.web)
	front, isFront := s.engine.(Front)
	if !isFront {
		setServerEnv(setup, port)
	}
	if image == nil && !isFront {
		setFrameworkPorts(setup, port)
	}
	setup.Handler = regexp.MustCompile(`\$(PORT\b|\{PORT(:?-\d+)?\})`).ReplaceAllLiteralString(setup.Handler, port)
	// Listen first, because an image's user may have no access to this directory.
	node, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(os.Getenv(socketDirKey), dialSocket)})
	if err != nil {
		return nil, fmt.Errorf("listen for the node: %w", err)
	}
	if err := s.servePeers(setup); err != nil {
		return nil, err
	}
	var marker *os.File
	if s.hasHealthCheck() {
		if marker, err = os.Create(filepath.Join(os.Getenv(socketDirKey), container.UnhealthyFile)); err != nil {
			return nil, fmt.Errorf("prepare the health check: %w", err)
		}
	}
	if s.program, err = resolve(setup, image); err != nil {
		return nil, err
	}
	s.env = stdio.Base(os.Environ(), setup)
	s.setup = setup
	s.api.register(ctx, anyCall)
	// The handshake is done, so the server can write straight to the instance's log.
	if err := s.start(image); err != nil {
		return nil, s.program.startError(err)
	}
	// These goroutines run until the server or this process exits.
	go s.reapOrphans()
	go func() {
		s.process.wait()
		close(s.dead)
	}()
	if isFront {
		s.address.Store(new(front.Address()))
	} else if err := s.awaitReady(search); err != nil {
		return nil, err
	}
	if marker != nil {
		go s.watchHealth(s.checkHealth, os.Stderr, marker)
	}
	go s.exitWithServer()
	go serveDials(node, s.dialFor)
	if s.engine == nil {
		return nil, nil
	}
	handler, err := s.engine.Ready(ctx, *s.address.Load())
	if err != nil { // the node would kill it, and the live version would wait for the data that it holds
		s.stop()
		return nil, err
	}
	return s.withHandOver(handler), nil
}

// stop returns once the server has exited.
func (s *server) stop() {
	s.askToStop()
	<-s.dead
}

// askToStop signals the server, unless that has been done. A server takes a second signal as the order to give up its work.
func (s *server) askToStop() {
	if s.stopping.Swap(true) {
		return
	}
	if engine, ok := s.engine.(stopWarner); ok {
		fmt.Fprint(os.Stderr, engine.StopWarning())
	}
	s.process.askToStop()
}

// start starts the server. If the sandbox has prepared a process 1 for the image, the server takes its place.
func (s *server) start(image *container.Config) (err error) {
	if image == nil || os.Getenv(initproc.Variable) == "" {
		s.process, err = s.running.start(s.program, s.apiEnv(""), []uintptr{0, 1, 2})
		return err
	}
	spawner := os.NewFile(initproc.SpawnerDescriptor, "spawner")
	defer spawner.Close()
	conn, err := initproc.Conn(os.NewFile(initproc.Descriptor, "init"))
	if err != nil {
		return err
	}
	defer conn.Close()
	s.init = initproc.Program{Path: s.program.path, Dir: s.program.dir, Args: s.program.args, Env: s.apiEnv("")}
	s.init.UID, s.init.GID, s.init.Groups = image.IDs()
	s.process = s.running.adopt(initproc.Pid)
	s.process.stop = s.program.stop
	s.process.nested = true
	if err = s.init.Start(conn); err == nil && s.web.Health == "" && s.hasHealthCheck() {
		s.spawner, err = initproc.NewSpawner(spawner)
	}
	return err
}

// needsShell reports whether a command starts with exec or an assignment, or has an
// operator outside quotes.
func needsShell(command string) bool {
	if !strings.ContainsAny(command, "=;&|>") && !strings.HasPrefix(command, "exec") {
		return false // compiling the patterns would add to each cold start
	}
	unquoted := regexp.MustCompile(`\\.|'[^']*'|"(\\.|[^"\\])*"`).ReplaceAllString(command, "_")
	return regexp.MustCompile(`^(exec\s|\w+=)|[;&|]\s|&&|\s\d?>`).MatchString(unquoted)
}

// setServerEnv adds the variables that servers expect to the function's own.
func setServerEnv(setup *runtimesdk.Setup, port string) {
	for name, value := range map[string]string{
		envPort:                        port,
		"FUNCTIONS_CUSTOMHANDLER_PORT": port, // Azure Functions
		"PYTHONUNBUFFERED":             "1",
		// The JVM would take only a quarter of the instance's memory for its heap.
		"JAVA_TOOL_OPTIONS": fmt.Sprintf("-XX:MaxRAM=%d -XX:MaxRAMPercentage=50", setup.Memory),
	} {
		if setup.Env.Get(name) == "" {
			setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: value})
		}
	}
}

// reapOrphans reaps orphaned descendants until the server exits.
func (s *server) reapOrphans() {
	died := make(chan os.Signal, 1)
	if s.process.nested {
		died <- syscall.SIGCHLD // the spawner may have exited already
	}
	signal.Notify(died, syscall.SIGCHLD)
	defer signal.Stop(died)
	for {
		select {
		case <-died:
			s.reaping.Lock()
			reapOrphans(s.process.pid, s.checking)
			s.reaping.Unlock()
		case <-s.dead:
			return
		}
	}
}

// serveDials opens connections for the node, as plugins.DialSocket describes. The node
// limits how many it requests at a time.
func serveDials(l *net.UnixListener, dialFor func(node *net.UnixConn)) {
	node, err := l.AcceptUnix()
	_ = l.Close()
	for one := make([]byte, 1); err == nil; {
		if _, err = node.Read(one); err == nil {
			go dialFor(node)
		}
	}
}

// dialFor sends one connection to the node. If the server has stopped listening, the
// instance exits so that the node replaces it.
func (s *server) dialFor(node *net.UnixConn) {
	dialer := net.Dialer{KeepAlive: -1, Control: stayInside}
	conn, err := dialer.Dial("tcp", s.address.Load().String())
	for began := time.Now(); err != nil && time.Since(began) < relistenTimeout; {
		time.Sleep(maxPollInterval)
		conn, err = dialer.Dial("tcp", s.address.Load().String())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "covey: the server no longer accepts connections:", errors.Unwrap(err))
		s.process.kill()
		return
	}
	sendConn(node, conn)
}

// exitWithServer exits this process if the server exits unexpectedly. The node then
// fails the calls in flight.
func (s *server) exitWithServer() {
	<-s.dead
	if !s.stopping.Load() {
		os.Exit(s.exitCode())
	}
}

// exitCode returns the server's exit status as a shell would report it.
func (s *server) exitCode() int {
	if status := s.process.status; status.Signaled() {
		return 128 + int(status.Signal())
	}
	return s.process.status.ExitStatus()
}
