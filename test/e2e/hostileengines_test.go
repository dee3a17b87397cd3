package e2e

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// standIn is enough of an engine's server to get a client past its login.
type standIn struct {
	url string // with %s for the address
	// login answers the client until it has logged in.
	login func(*bufio.Reader, io.Writer)
	// huge announces more than any machine has, and large as much as the client will try to read.
	huge, large string
	// filler is a valid message that answers nothing.
	filler string
}

const natsInfo = `INFO {"server_id":"x","version":"2.10.0","proto":1,"headers":true,"max_payload":1048576}` + "\r\n"

func standIns() map[string]standIn {
	return map[string]standIn{
		"nats": {
			url: "nats://%s", huge: "MSG a 1 900000000000000\r\nx", large: "MSG a 1 2000000000\r\n", filler: "MSG a 9 1\r\nx\r\n",
			login: func(r *bufio.Reader, w io.Writer) {
				_, _ = io.WriteString(w, natsInfo)
				_, _ = r.ReadString('\n') // CONNECT
				_, _ = r.ReadString('\n') // PING
				_, _ = io.WriteString(w, "PONG\r\n")
			},
		},
		"postgres": {
			url: "postgres://ann@%s/db?sslmode=disable", huge: "E\x7f\xff\xff\xff", large: "N\x0f\x00\x00\x00", filler: "S\x00\x00\x00\x08a\x00b\x00",
			login: func(r *bufio.Reader, w io.Writer) {
				_ = readSized(r, 4)
				_, _ = io.WriteString(w, "R\x00\x00\x00\x08\x00\x00\x00\x00Z\x00\x00\x00\x05I")
				_, _ = r.ReadByte()
			},
		},
		"kafka": {
			url: "kafka://%s", huge: "\x7f\xff\xff\xff", large: "\x06\x00\x00\x00", filler: "\x00\x00\x00\x04\x00\x00\x00\x09",
			login: func(r *bufio.Reader, w io.Writer) {
				request := append(readSized(r, 0), make([]byte, 8)...) // ApiVersions: key, version, correlation ID
				versions := kmsg.NewPtrApiVersionsResponse()
				versions.Version = int16(binary.BigEndian.Uint16(request[2:]))
				for key := range int16(kmsg.MaxKey) {
					versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: 3})
				}
				response := versions.AppendTo(bytes.Clone(request[4:8]))
				_, _ = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
				_ = readSized(r, 0)
			},
		},
	}
}

// readSized reads a message whose length comes first, and counts own bytes of itself.
func readSized(r io.Reader, own uint32) []byte {
	size := own
	_ = binary.Read(r, binary.BigEndian, &size)
	body, _ := io.ReadAll(io.LimitReader(r, int64(size-own)))
	return body
}

// attacks returns what a stand-in can do to a connection. Each ends when the client closes it.
func (s standIn) attacks() map[string]func(io.Writer) {
	endless := func(head string, chunk []byte, pause time.Duration) func(io.Writer) {
		return func(w io.Writer) {
			_, err := io.WriteString(w, head)
			for n := 0; err == nil && n < 1<<14; n++ {
				_, err = w.Write(chunk)
				<-time.After(pause) // sleeps so that an attack that lasts until a timeout costs little
			}
		}
	}
	garbage := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(garbage)
	return map[string]func(io.Writer){
		"huge length":      endless(s.huge, []byte("x"), 10*time.Millisecond),
		"endless message":  endless(s.large, bytes.Repeat([]byte("x"), 1<<20), 0),
		"garbage":          endless("", garbage, 10*time.Millisecond),
		"endless messages": endless("", bytes.Repeat([]byte(s.filler), 100), 10*time.Millisecond),
	}
}

// listenAndServe runs serve for each connection until the test ends, and returns the address.
func listenAndServe(t *testing.T, serve func(*bufio.Reader, net.Conn)) string {
	l, err := net.Listen("tcp", loopback.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				serve(bufio.NewReader(conn), conn)
			}()
		}
	}()
	return l.Addr().String()
}

// connectors returns the processes of the node's connections.
func (n *node) connectors() (pids []int) {
	parent := func(pid int) (ppid int) {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // it may have exited
		_, _ = fmt.Sscanf(string(stat[bytes.LastIndexByte(stat, ')')+1:]), " %s %d", new(string), &ppid)
		return ppid
	}
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		command, _ := os.ReadFile(path)
		pid, _ := strconv.Atoi(strings.Split(path, "/")[2])
		if bytes.HasPrefix(command, []byte("covey\x00connector\x00")) && parent(parent(pid)) == n.pid() { // the shim is between them
			pids = append(pids, pid)
		}
	}
	return pids
}

// signalConnectors signals the processes of all running nodes' connections, once there is one.
func (c *cluster) signalConnectors(s syscall.Signal) {
	testenv.Until(c.t, "a connection has a process", func() (some bool) {
		for _, n := range c.up() {
			for _, pid := range n.connectors() {
				some = syscall.Kill(pid, s) == nil || some
			}
		}
		return some
	})
}

func TestIntegrationHostileEnginesFailOnlyTheirConnection(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	n := newNode(t, "node-1")
	n.bin, _ = n.limitMemory(512 << 20)
	n.start("--init", "--node-memory", "0", "--runtimes", "plugin")
	t.Cleanup(n.kill) // before its cgroup is removed
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	o, api := operator{t, n.dir}, c.once()
	o.do(approveLoopback)
	nodetest.Deploy(t, api, "good/echo", filepath.Join(filepath.Dir(coveyBin), "echo"), wire.FunctionSpec{MemoryBytes: 64 << 20})
	o.do("queue create work --app good")
	o.do("trigger create work echo --queue work --app good")
	var sent atomic.Int64
	flows := func() {
		o.do("queue send work -d {} --app good")
		want := fmt.Sprintf(`covey_dispatch_settled_total{queue="queue/good/work",verdict="done"} %d`, sent.Add(1))
		testenv.Until(t, "the other app's event is processed", func() bool { return strings.Contains(c.metricsText(), want) })
	}

	var attempts sync.WaitGroup
	turns := make(chan struct{}, 4) // as many as a node tests at once
	for engine, s := range standIns() {
		for name, attack := range s.attacks() {
			for _, loggedIn := range []bool{false, true} {
				var attacked atomic.Bool
				url := fmt.Sprintf(s.url, listenAndServe(t, func(r *bufio.Reader, conn net.Conn) {
					if loggedIn {
						s.login(r, conn)
					}
					attacked.Store(true)
					attack(conn)
				}))
				attempts.Go(func() {
					turns <- struct{}{}
					defer func() { <-turns }()
					err := api.PutConnection(t.Context(), "default", "evil", wire.ConnectionSpec{URL: url})
					if t.Logf("%s, %s, logged in %v: %.200v", engine, name, loggedIn, err); problem(err) == nil || !attacked.Load() {
						t.Errorf("%s, %s, logged in %v: want an attack and a refusal", engine, name, loggedIn)
					}
				})
			}
		}
	}
	var over atomic.Bool
	go func() { attempts.Wait(); over.Store(true) }()
	defer attempts.Wait()
	for !over.Load() && backoff.Sleep(t.Context(), time.Second) {
		flows()
	}

	// A server that turns hostile after its connection is stored.
	var hostile atomic.Bool
	nats := standIns()["nats"]
	o.do("connection create evil nats://%s", listenAndServe(t, func(r *bufio.Reader, conn net.Conn) {
		nats.login(r, conn)
		for line, err := r.ReadString('\n'); err == nil; line, err = r.ReadString('\n') {
			switch words := strings.Fields(line); {
			case hostile.Load():
				_, _ = io.WriteString(conn, nats.huge)
			case line == "PING\r\n":
				_, _ = io.WriteString(conn, "PONG\r\n")
			case len(words) == 4 && words[0] == "PUB":
				fmt.Fprintf(conn, "MSG %s 1 2\r\n{}\r\n", words[2])
			}
		}
	}))
	says := func(text string) {
		t.Helper()
		testenv.Within(t, 3*testenv.Timeout, "the status says why", func() error {
			if s, err := c.status(n); err != nil || !strings.Contains(fmt.Sprint(s.Problems), "connection default/evil does not work: "+text) {
				return fmt.Errorf("%+v, %w", s.Problems, err)
			}
			return nil
		})
		flows()
	}
	o.do("connection list")
	c.signalConnectors(syscall.SIGSTOP)
	says("its connector was killed because it stopped responding")
	hostile.Store(true)
	says("its connector crashed: panic: runtime error: makeslice")
	o.do("connection delete evil --yes")
	testenv.Until(t, "the process ends", func() bool { return len(n.connectors()) == 0 })
}
