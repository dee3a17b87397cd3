package lab

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/test/netns"
)

// OnRented is the setting that keeps a function on the nodes of [Lab.Rented].
const OnRented = "nodeSelector: {pool: rented}\n"

func (l *Lab) environment() []string {
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + l.dir}
	if l.token != "" {
		env = append(env, "COVEY_ADDR=https://"+l.Nodes[0].IP+":7070", "COVEY_TOKEN="+l.token)
	}
	return env
}

// Servers creates the cluster on new hosts, and returns once they vote. behind may be nil.
func (l *Lab) Servers(count int, link Link, behind *Host) (servers []*Host) {
	for i := range count {
		servers = append(servers, l.Host(fmt.Sprint("s", i+1), link, behind))
	}
	l.Form(servers...)
	return servers
}

// Form is like Servers, for hosts that exist.
func (l *Lab) Form(servers ...*Host) {
	first := servers[0]
	first.launch("--init")
	l.await("the first node has its token", func() error {
		token, err := os.ReadFile(filepath.Join(l.dir, first.Name, "admin.token"))
		l.token = strings.TrimSpace(string(token))
		return errors.Join(err, first.ready())
	})
	l.join(servers[1:], nil)
	l.await("the servers vote", func() error {
		out, err := first.Run(l.covey, "node", "list")
		if len(servers) >= 3 && strings.Count(out, "voter") < 3 {
			return errors.Join(err, errors.New(out))
		}
		return err
	})
}

// Rented adds ephemeral nodes with the label pool=rented on new hosts. behind may be nil.
func (l *Lab) Rented(count int, link Link, behind *Host) (rented []*Host) {
	for range count {
		rented = append(rented, l.Host(fmt.Sprint("w", len(l.Hosts)), link, behind))
	}
	l.join(rented, []string{"--ephemeral"}, "--node-label", "pool=rented")
	return rented
}

func (l *Lab) join(hosts []*Host, tokenFlags []string, flags ...string) {
	token := strings.TrimSpace(l.Nodes[0].Covey(append([]string{"token", "create", "--kind", "join", "--uses", "99"}, tokenFlags...)...))
	for _, h := range hosts {
		h.launch(append(flags, "--join", token)...)
	}
	for _, h := range hosts {
		l.await(h.Name+" is ready", h.ready)
	}
}

func (h *Host) launch(flags ...string) {
	l := h.lab
	log, err := os.Create(h.logFile())
	l.check(err)
	defer log.Close()
	h.node = exec.Command(l.covey, append([]string{
		"start", "--name", h.Name, "--data-dir", filepath.Join(l.dir, h.Name), "--advertise", h.IP, "--console", "off", "--runtimes", "exec",
	}, flags...)...)
	h.node.Env = l.environment()[:2]
	h.node.Stderr = log
	h.Start(h.node)
	l.Nodes = append(l.Nodes, h)
}

func (h *Host) logFile() string { return filepath.Join(h.lab.dir, h.Name+".log") }

// Log returns what the host's node has logged.
func (h *Host) Log() string {
	text, _ := os.ReadFile(h.logFile()) // a host without a node has none
	return string(text)
}

// Kill ends the host's node without notice.
func (h *Host) Kill() { h.lab.check(h.node.Process.Kill()) }

func (h *Host) ready() error {
	if status, text := h.Request(http.MethodGet, "/readyz", nil); status != http.StatusOK {
		return fmt.Errorf("%d %s\n%s", status, text, h.Log())
	}
	return nil
}

func (l *Lab) await(what string, check func() error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for err := check(); err != nil; err = check() {
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			l.t.Fatalf("wait until %s: %v", what, err)
		}
	}
}

// Request asks the host's own node, without using its link. The status is 0 if there is no response.
func (h *Host) Request(method, path string, body io.Reader) (status int, text string) {
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = netns.Do(h.ns, func() error {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	req, err := http.NewRequest(method, "http://127.0.0.1:7070"+path, body)
	if err != nil {
		return 0, err.Error()
	}
	if path != "/readyz" {
		req.Header.Set("Authorization", "Bearer "+h.lab.token)
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: commandTimeout}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(answer)
}

// Covey runs a command on the host, and returns its output. It fails the T if the command fails.
func (h *Host) Covey(args ...string) string {
	h.lab.t.Helper()
	out, err := h.Run(h.lab.covey, args...)
	h.lab.check(err)
	return out
}

// Count returns the sum of a metric over all its series and all nodes.
func (l *Lab) Count(metric string) (sum float64) {
	for _, h := range l.Nodes {
		_, text := h.Request(http.MethodGet, "/metrics", nil)
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, metric+" ") || strings.HasPrefix(line, metric+"{") {
				value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
				sum += value
			}
		}
	}
	return sum
}

// Program deploys a shell script, which gets its input on standard input. settings are further lines of covey.yaml.
// Its folder also has the files of the folders in with.
func (l *Lab) Program(name, script, settings string, with ...string) {
	dir := filepath.Join(l.dir, "code-"+name)
	for _, from := range with {
		l.check(os.CopyFS(dir, os.DirFS(from)))
	}
	l.check(os.MkdirAll(dir, 0o755))
	l.check(os.WriteFile(dir+"/run", []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	l.check(os.WriteFile(dir+"/covey.yaml", []byte("name: "+name+"\nruntime: exec\ncommand: ./run\n"+settings), 0o644))
	l.Nodes[0].Covey("deploy", "--yes", dir)
}

// RandomFiles returns a new folder with count files of size bytes.
func (l *Lab) RandomFiles(count int, size int64) string {
	dir := l.t.TempDir()
	data := make([]byte, size)
	for i := range count {
		rand.Read(data)
		l.check(os.WriteFile(fmt.Sprintf("%s/%04d", dir, i), data, 0o644))
	}
	return dir
}

// FillBucket copies a folder's files to the bucket "data", below prefix. It lifts all rates meanwhile.
func (l *Lab) FillBucket(dir, prefix string) {
	files, err := os.ReadDir(dir)
	l.check(err)
	l.Unlimited(func() {
		_, _ = l.Nodes[0].Run(l.covey, "bucket", "create", "data") // it may exist
		for _, file := range files {
			l.Nodes[0].Covey("object", "copy", filepath.Join(dir, file.Name()), "data:"+prefix+file.Name())
		}
		l.await("all copies are made", func() error {
			if out := l.Nodes[0].Covey("status"); !strings.Contains(out, "each with") {
				return errors.New(out)
			}
			return nil
		})
	})
}

// MapUntilAllRun repeats a map of small inputs until each of the hosts has run the function. Its calls should take a moment.
func (l *Lab) MapUntilAllRun(function string, hosts []*Host) {
	inputs := filepath.Join(l.dir, "small.jsonl")
	l.check(os.WriteFile(inputs, []byte(strings.Repeat("1\n", 8*len(hosts))), 0o644))
	ran := map[string]bool{}
	l.await("each host has run "+function, func() error {
		rows, err := l.Nodes[0].Map(function, inputs)
		l.check(err)
		for _, row := range rows {
			ran[row.Node] = true
		}
		if len(ran) < len(hosts) {
			return fmt.Errorf("only these have: %v", ran)
		}
		return nil
	})
}

// Row is the outcome of one input of a map.
type Row struct {
	Status, Node, Error, Text string
	Attempts                  int
	Result                    json.RawMessage
}

// Map runs covey map on the host. It returns the rows even if the command has failed.
func (h *Host) Map(function string, args ...string) (rows []Row, _ error) {
	out, err := h.Run(h.lab.covey, append([]string{"map", function, "-o", "json", "--unordered"}, args...)...)
	for line := range strings.Lines(out) {
		var row Row
		err = errors.Join(err, json.Unmarshal([]byte(line), &row))
		rows = append(rows, row)
	}
	return rows, err
}
