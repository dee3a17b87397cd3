package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// These repeat plugins.SocketDirKey and plugins.DialSocket. Importing that package would make
// every instance initialize gRPC.
const socketDirKey, dialSocket = "PLUGIN_UNIX_SOCKET_DIR", "dial.sock"

const (
	envHealth = "COVEY_HTTP_HEALTH"
	envPort   = "PORT"

	// Bounds of the readiness polling interval. It starts short because it adds to cold
	// start latency.
	minPollInterval, maxPollInterval = 200 * time.Microsecond, 5 * time.Millisecond
	// scanInterval is how often the runtime looks for a server that ignores $PORT. The
	// kernel takes milliseconds to list its sockets.
	scanInterval = 50 * time.Millisecond
	// slowStart is when the log explains what the runtime is waiting for.
	slowStart = 3 * time.Second
	// relistenTimeout is how long a server may refuse connections, as during a reload.
	relistenTimeout = 2 * time.Second
)

// server is the web server of an instance.
type server struct {
	host
	process *process
	address string
	image   bool // the instance has its own network namespace, so all listeners are its own
	anyPort bool // nothing says where an image listens, so it may ignore $PORT

	dead     chan struct{} // closed when the process has exited
	stopping atomic.Bool   // the exit is expected
}

// ServerMain runs the runtime `http`. It does not return.
func ServerMain() {
	adoptOrphans()
	s := &server{host: host{api: startAPI()}, dead: make(chan struct{})}
	covey.ServeRuntime(s.load, covey.OnShutdown(func() {
		s.stopping.Store(true)
		s.process.askToStop()
		<-s.dead
	}))
}

// load starts the server and waits until it accepts requests. It returns no handler,
// because the node sends its calls to the server.
func (s *server) load(ctx context.Context, setup *covey.Setup) (covey.RuntimeHandler, error) {
	if setup.Preparing {
		return nil, compilePython(ctx, setup)
	}
	image, err := container.From(setup)
	if err != nil {
		return nil, err
	}
	s.image = image != nil
	s.anyPort = s.image && len(image.Ports) == 0 && setup.Env.Get(envPort) == ""
	port, err := choosePort(setup, image)
	if err != nil {
		return nil, fmt.Errorf("choose a port: %w", err)
	}
	if needsShell(setup.Handler) {
		return nil, covey.Errorf("BadHandler", "the command needs a shell; write it as: sh -c '%s'", strings.ReplaceAll(setup.Handler, "'", `'\''`))
	}
	setServerEnv(setup, port)
	setup.Handler = regexp.MustCompile(`\$(PORT\b|\{PORT(:?-\d+)?\})`).ReplaceAllLiteralString(setup.Handler, port)
	// Listen first, because an image's user may have no access to this directory.
	node, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(os.Getenv(socketDirKey), dialSocket)})
	if err != nil {
		return nil, fmt.Errorf("listen for the node: %w", err)
	}
	if s.program, err = resolve(setup, image); err != nil {
		return nil, err
	}
	s.setup, s.env = setup, stdio.Base(os.Environ(), setup, envHealth)
	s.api.register(ctx, anyCall)
	// The handshake is done, so the server can write straight to the instance's log.
	if s.process, err = s.running.startServer(s.program, s.apiEnv(""), image); err != nil {
		return nil, s.program.startError(err)
	}
	// These goroutines run until the server or this process exits.
	go s.reapOrphans()
	go func() {
		s.process.wait()
		close(s.dead)
	}()
	if err := s.awaitReady(port); err != nil {
		return nil, err
	}
	go s.exitWithServer()
	go s.serveDials(node)
	return nil, nil
}

// needsShell reports whether a command starts with exec or an assignment, or has an
// operator outside quotes.
func needsShell(command string) bool {
	unquoted := regexp.MustCompile(`\\.|'[^']*'|"(\\.|[^"\\])*"`).ReplaceAllString(command, "_")
	return regexp.MustCompile(`^(exec\s|\w+=)|[;&|]\s|&&|\s\d?>`).MatchString(unquoted)
}

// setServerEnv adds the variables that servers expect to the function's own.
func setServerEnv(setup *covey.Setup, port string) {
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

// choosePort returns the function's $PORT, or else the port that its image most likely
// serves HTTP on, or else an unused one.
func choosePort(setup *covey.Setup, image *container.Config) (string, error) {
	if port := setup.Env.Get(envPort); port != "" {
		return port, nil
	}
	if image != nil {
		for _, port := range []int{80, 8080, 8000, 3000} {
			if slices.Contains(image.Ports, port) {
				return strconv.Itoa(port), nil
			}
		}
		return strconv.Itoa(append(image.Ports, 8080)[0]), nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	return port, err
}

// reapOrphans reaps orphaned descendants until the server exits.
func (s *server) reapOrphans() {
	died := make(chan os.Signal, 1)
	signal.Notify(died, syscall.SIGCHLD)
	defer signal.Stop(died)
	for {
		select {
		case <-died:
			reapOrphans(s.process.pid)
		case <-s.dead:
			return
		}
	}
}

// awaitReady waits until the server listens on port and passes its health check. The node
// enforces the start timeout.
func (s *server) awaitReady(port string) error {
	slow := time.After(slowStart)
	scan := time.Tick(scanInterval)
	for backoff := minPollInterval; ; backoff = min(2*backoff, maxPollInterval) {
		err := s.probe(port)
		if err == nil {
			return nil
		}
		select {
		case <-s.dead:
			return covey.Errorf("StartFailed", "the server exited with status %d before listening on $PORT", s.exitCode())
		case <-slow:
			advice := "if it has a fixed port, set PORT in env"
			if other := s.listeningPort(); s.image && other != "" && other != port {
				advice = fmt.Sprintf("it listens on %s, so if that is its HTTP port, set PORT=%[1]s in env", other)
			}
			fmt.Fprintf(os.Stderr, "covey: still waiting for the server on $PORT (%s): %v; %s\n", port, err, advice)
		case <-scan:
			if s.anyPort {
				port = cmp.Or(s.listeningPort(), port)
			}
		case <-time.After(backoff):
		}
	}
}

// listeningPort returns the lowest port that the server listens on, or "".
func (s *server) listeningPort() string {
	var ports []int
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table)
		for line := range strings.Lines(string(text)) {
			const listening, lowest = "0A", 80 // the node's own listener is below
			if fields := strings.Fields(line); len(fields) > 3 && fields[3] == listening {
				_, hex, _ := strings.Cut(fields[1], ":")
				if port, _ := strconv.ParseUint(hex, 16, 16); port >= lowest && !strings.Contains(s.api.address(""), fmt.Sprintf(":%d/", port)) {
					ports = append(ports, int(port))
				}
			}
		}
	}
	if len(ports) == 0 {
		return ""
	}
	return strconv.Itoa(slices.Min(ports))
}

// probe finds the server's loopback address and requests its health check, if it has one.
func (s *server) probe(port string) (first error) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		s.address = net.JoinHostPort(host, port)
		conn, err := (&net.Dialer{Control: stayInside}).Dial("tcp", s.address)
		if err == nil {
			return cmp.Or(conn.Close(), s.checkHealth())
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (s *server) checkHealth() error {
	path := s.setup.Env.Get(envHealth)
	if path == "" {
		return nil
	}
	request, err := http.NewRequest(http.MethodGet, "http://"+s.address+"/"+strings.TrimPrefix(path, "/"), nil)
	if err != nil {
		return err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("GET %s returned status %d", path, response.StatusCode)
	}
	return nil
}

// serveDials opens connections for the node, as plugins.DialSocket describes. The node
// limits how many it requests at a time.
func (s *server) serveDials(l *net.UnixListener) {
	node, err := l.AcceptUnix()
	_ = l.Close()
	for one := make([]byte, 1); err == nil; {
		if _, err = node.Read(one); err == nil {
			go s.dialFor(node)
		}
	}
}

// dialFor sends one connection to the node. If the server has stopped listening, the
// instance exits so that the node replaces it.
func (s *server) dialFor(node *net.UnixConn) {
	dialer := net.Dialer{KeepAlive: -1, Control: stayInside}
	conn, err := dialer.Dial("tcp", s.address)
	for began := time.Now(); err != nil && time.Since(began) < relistenTimeout; {
		time.Sleep(maxPollInterval)
		conn, err = dialer.Dial("tcp", s.address)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "covey: the server no longer accepts connections:", errors.Unwrap(err))
		s.process.kill()
		return
	}
	defer conn.Close()
	raw, _ := conn.(*net.TCPConn).SyscallConn() // fails only for a nil connection
	_ = raw.Control(func(fd uintptr) {
		if _, _, err := node.WriteMsgUnix([]byte{0}, syscall.UnixRights(int(fd)), nil); err != nil {
			_ = node.Close() // or the node would wait for this reply
		}
	})
}

// exitWithServer exits this process if the server exits unexpectedly. The node then
// fails the calls in flight.
func (s *server) exitWithServer() {
	if <-s.dead; !s.stopping.Load() {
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
