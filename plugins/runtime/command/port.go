package command

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/freeport"
	"github.com/covey-dev/covey/internal/procnet"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	// scanInterval is how often the runtime lists the listeners, which takes the kernel milliseconds.
	// During a long start, the pauses grow to maxScanInterval.
	scanInterval, maxScanInterval = 200 * time.Millisecond, time.Second
	// guessDelay is the shortest wait for $PORT once another port is open. A helper often starts first.
	guessDelay = 2 * time.Second
)

// hostAddress is what $HOSTNAME resolves to in the sandbox. A server that binds it means to be public.
func hostAddress() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 1, 1}) }

// usualPorts are the HTTP ports of images, the likeliest first.
func usualPorts() []int { return []int{80, 8080, 8000, 3000} }

// frameworkPorts adds the defaults of Flask, Javalin, Sinatra and Rack to usualPorts.
func frameworkPorts() []int { return append(usualPorts(), 5000, 7070, 4567, 9292) }

// choosePort returns the function's $PORT, or else the port that its image most likely
// serves HTTP on, or else an unused one. Call release once the server listens.
func choosePort(setup *runtimesdk.Setup, image *container.Config) (_ string, release func(), _ error) {
	release = func() {}
	if port := setup.Env.Get(envPort); port != "" {
		_, err := strconv.ParseUint(port, 10, 16)
		return port, release, err
	}
	if image != nil {
		for _, port := range usualPorts() {
			if slices.Contains(image.Ports, port) {
				return strconv.Itoa(port), release, nil
			}
		}
		return strconv.Itoa(append(image.Ports, 8080)[0]), release, nil
	}
	port, release, err := freeport.Reserve() // the instance may share the machine's network
	return strconv.Itoa(port), release, err
}

// setFrameworkPorts passes the port to Spring Boot and other frameworks that ignore $PORT.
// A helper that read one of the variables would take the server's place, so a command that starts several programs gets none.
func setFrameworkPorts(setup *runtimesdk.Setup, port string) {
	if regexp.MustCompile(`[^&>]&[^&>]|concurrently `).MatchString(setup.Handler) {
		return
	}
	names := []string{
		"SERVER_PORT", "ASPNETCORE_HTTP_PORTS", "GRADIO_SERVER_PORT", "STREAMLIT_SERVER_PORT",
		"QUARKUS_HTTP_PORT", "MICRONAUT_SERVER_PORT", "ROCKET_PORT",
	}
	// A script often starts one of these as the private backend of another server.
	if strings.Contains(setup.Handler, "flask ") {
		names = append(names, "FLASK_RUN_PORT")
	} else if strings.Contains(setup.Handler, "uvicorn ") {
		names = append(names, "UVICORN_PORT")
	}
	for _, name := range names {
		if setup.Env.Get(name) == "" {
			setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: port})
		}
	}
}

// portSearch finds the server among the instance's listeners.
type portSearch struct {
	port          uint16 // $PORT
	image         bool
	exposed       []int
	unlikelyDelay time.Duration // see delay
	// scans is set if the listeners are all the instance's own, and guesses if the server may
	// ignore $PORT. doubtful means that $PORT is one of several exposed ports, and may be a database's.
	scans, guesses, doubtful bool

	began   time.Time
	scanned time.Time
	open    []netip.AddrPort             // at that time, the likeliest first
	due     map[netip.AddrPort]time.Time // when to ask a listener whether it speaks HTTP
}

// newPortSearch must be called before $PORT is added to setup and replaced in its handler.
func newPortSearch(setup *runtimesdk.Setup, image *container.Config, port string, web container.Server) *portSearch {
	number, _ := strconv.ParseUint(port, 10, 16) // choosePort has checked it
	s := &portSearch{
		port: uint16(number), image: image != nil, scans: web.OwnNetwork || image != nil, unlikelyDelay: max(web.StartTimeout/2, guessDelay),
		began: time.Now(), scanned: time.Now(), due: map[netip.AddrPort]time.Time{},
	}
	s.guesses = s.scans && setup.Env.Get(envPort) == "" && !strings.Contains(setup.Handler, "$PORT")
	if image != nil {
		s.exposed = image.Ports
		s.doubtful = s.guesses && len(s.exposed) > 1 && !slices.Contains(usualPorts(), int(number))
	}
	return s
}

// wanted returns the address at which $PORT accepts connections.
func (s *portSearch) wanted() (at netip.AddrPort, first error) {
	if s.scans && time.Since(s.scanned) >= min(max(scanInterval, time.Since(s.began)/5), maxScanInterval) {
		s.scan()
	}
	addresses := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	if s.image { // without waiting for a scan
		addresses = append(addresses, hostAddress())
	}
	for _, l := range s.open {
		if l.Port() == s.port && !l.Addr().IsUnspecified() { // such as the address of $HOSTNAME
			addresses = append(addresses, l.Addr())
		}
	}
	for _, address := range addresses {
		at = netip.AddrPortFrom(address, s.port)
		conn, err := dialInside(at)
		if err == nil {
			_ = conn.Close()
			if s.doubtful && !s.speaksHTTP(at, 0) {
				return at, fmt.Errorf("port %d does not speak HTTP", s.port)
			}
			return at, nil
		}
		first = cmp.Or(first, err)
	}
	return at, first
}

// guess returns another port that speaks HTTP. Like Docker, it cannot reach one that is bound to
// loopback, which is how a program keeps a helper private.
func (s *portSearch) guess() (netip.AddrPort, bool) {
	for _, l := range s.open {
		private := l.Addr().IsLoopback() && l.Addr() != hostAddress()
		if !s.guesses || private || l.Port() == s.port {
			continue
		}
		if l.Addr().IsUnspecified() {
			loopback := netip.IPv6Loopback()
			if l.Addr().Is4() {
				loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})
			}
			l = netip.AddrPortFrom(loopback, l.Port())
		}
		if s.speaksHTTP(l, s.delay(int(l.Port()))) {
			return l, true
		}
	}
	return netip.AddrPort{}, false
}

// delay returns how long another port must be open before it is taken for the server's. An unlikely
// one may belong to an agent, such as Java's for metrics, that listens long before the server does.
func (s *portSearch) delay(port int) time.Duration {
	noneExposed := s.image && len(s.exposed) == 0
	exposed := s.doubtful && slices.Contains(s.exposed, port)
	customary := !s.image && slices.Contains(frameworkPorts(), port)
	if noneExposed || exposed || customary {
		return guessDelay
	}
	return s.unlikelyDelay
}

// speaksHTTP asks a listener once it has been known for a delay, and then at most once a second.
func (s *portSearch) speaksHTTP(at netip.AddrPort, delay time.Duration) bool {
	if s.due[at].IsZero() {
		s.due[at] = time.Now().Add(delay)
	}
	if time.Now().Before(s.due[at]) {
		return false
	}
	defer func() { s.due[at] = time.Now().Add(time.Second) }()
	conn, err := dialInside(at)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	_, _ = io.WriteString(conn, "OPTIONS /.well-known/covey-probe HTTP/1.0\r\n\r\n") // the read fails too
	reply := make([]byte, 4<<10)
	n, _ := io.ReadAtLeast(conn, reply, len("HTTP/"))
	text := string(reply[:n])
	// A TLS port may explain in plain HTTP that it wants HTTPS.
	return strings.HasPrefix(text, "HTTP/") && !(strings.Contains(text, " 400 ") && strings.Contains(text, "HTTPS"))
}

// scan lists the listeners: exposed ports first, then usual ones, then the lowest.
func (s *portSearch) scan() {
	s.open = procnet.Listeners("/proc/self")
	rank := func(l netip.AddrPort) int {
		switch port := int(l.Port()); {
		case slices.Contains(s.exposed, port):
			return 0
		case slices.Contains(usualPorts(), port):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(s.open, func(a, b netip.AddrPort) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Port(), b.Port()))
	})
	s.scanned = time.Now()
}

func dialInside(at netip.AddrPort) (net.Conn, error) {
	return (&net.Dialer{Control: stayInside, Timeout: time.Second}).Dial("tcp", at.String())
}
