package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// usualCallers is the concurrency of most throughput rows.
const usualCallers = 64

// slowPath names the path whose requests net/http serves, to show what the fast path saves.
const slowPath = "go-slow"

// transport is how callers reach a server. Its text completes a row's name.
type transport string

const (
	plain     transport = ""
	overTLS   transport = " over TLS"
	overHTTP2 transport = " over HTTP/2"
)

// path is one way to call an echo function.
type path struct {
	name, title, runtime string
	transport            transport
	route                bool
}

// paths returns the step that compares the selected paths with bare net/http.
func (b *bench) paths() step {
	selected := slices.DeleteFunc([]path{
		{"go-tls", "Go", "go", overTLS, false},
		{"go-route-tls", "Go, public route", "go", overTLS, true},
		{"go-http2", "Go", "go", overHTTP2, false},
		{"go-plain", "Go", "go", plain, false},
		{slowPath, "Go, without the fast path", "go", plain, false},
		{"go-route-plain", "Go, public route", "go", plain, true},
		{"nodejs", "Node.js", "nodejs", plain, false},
		{"python", "Python", "python", plain, false},
	}, func(p path) bool { return !b.wants("paths " + p.name) })
	return step{name: "paths", nodes: 1, selected: len(selected) > 0, run: func(ctx context.Context) error {
		clusters, stop, err := b.withBaseline(ctx)
		if err != nil {
			return err
		}
		defer stop()
		for _, c := range clusters {
			if err := b.deployEchoes(ctx, c, selected); err != nil {
				return err
			}
		}
		var targets []target
		for i, p := range selected {
			if i == 0 || p.transport != selected[i-1].transport {
				server := "hello"
				if p.transport != plain {
					server = "hello-tls"
				}
				bare, addr, err := startServer(server, "0")
				if err != nil {
					return err
				}
				defer bare.terminate()
				direct := p.load(b.cluster)
				direct.Addr = addr
				t := b.pathTarget("Bare net/http", p.transport, direct, bare)
				t.reference = true
				targets = append(targets, t)
			}
			for j, c := range clusters {
				t := b.pathTarget(p.title+buildName(j), p.transport, p.load(c), c.members[0].proc)
				if p.runtime == "nodejs" {
					t.warmUps = 2 // V8 needs thousands of calls to compile the hot path
				}
				targets = append(targets, t)
			}
		}
		if err := b.compare(ctx, targets, usualCallers, len(payload())); err != nil {
			return err
		}
		return b.compare(ctx, targets, 1, len(payload()))
	}}
}

// load returns the path's request to the first of the nodes.
func (p path) load(c *nodes) loadgen.Load {
	load := c.invocations(c.members[0], p.runtime, payload())
	if p.route {
		load.Path = "/app/default/echo"
		load.Header = []string{"Content-Type: application/json"}
	}
	if p.name == slowPath {
		load.Header = append(load.Header, "TE: trailers")
	}
	return load
}

// deployEchoes deploys an echo function under the name of each path's runtime, and the route.
func (b *bench) deployEchoes(ctx context.Context, c *nodes, paths []path) error {
	err := c.deploy(ctx, "go", b.echo, wire.FunctionSpec{})
	for _, s := range b.subjects() {
		if err == nil && slices.ContainsFunc(paths, func(p path) bool { return p.runtime == s.name() }) {
			var code string
			if code, err = b.pack(s); err == nil {
				err = c.deploy(ctx, s.runtime, code, wire.FunctionSpec{Runtime: s.runtime, Concurrency: waiters()[s.runtime].concurrency})
			}
		}
	}
	if err == nil {
		_, err = c.client.PutTrigger(ctx, "default", "echo", wire.TriggerSpec{Function: "go", Route: "POST /echo", Auth: "public"}, 0)
	}
	return err
}

// pathTarget picks the load generator for a transport, and names it in the row's note.
func (b *bench) pathTarget(title string, over transport, load loadgen.Load, server *proc) target {
	generator := "loadgen"
	generate := loadgen.Run
	if over == overHTTP2 {
		generator = "net/http's client"
		generate = runHTTP2
	} else if _, err := exec.LookPath("wrk"); err == nil {
		generator = "wrk"
		generate = b.runWrk
	}
	if over != plain {
		load.TLS = &tls.Config{InsecureSkipVerify: true} // the benchmark started this server on loopback
	}
	return target{
		name: title + string(over), note: generator, cpu: func() time.Duration { return treeCPU(server.pid()) },
		run: func(ctx context.Context, callers, _ int) (loadgen.Result, error) {
			load.Callers = callers
			load.Duration = time.Second // wrk cannot run for less
			if over == overTLS && callers > 1 {
				load.Duration *= 4 // the handshakes count towards the time
			}
			return generate(ctx, load)
		},
	}
}

// wrkScript posts a body, and prints the results on the last line. Each request has a new header, as
// behind a proxy that traces them.
const wrkScript = `wrk.method, wrk.body = "POST", %q
local requests, sent = {}, 0
function init()
  for i = 1, 1009 do
    wrk.headers["X-Correlation-Id"] = tostring(i)
    requests[i] = wrk.format()
  end
end
function request()
  sent = sent %% #requests + 1
  return requests[sent]
end
function done(s, latency)
  local e = s.errors
  print(s.requests - e.status, e.connect + e.read + e.write + e.status + e.timeout, s.duration, latency:percentile(50), latency:percentile(99))
end
`

// runWrk is [loadgen.Run] with wrk, which needs a duration in whole seconds.
func (b *bench) runWrk(ctx context.Context, l loadgen.Load) (r loadgen.Result, err error) {
	script := filepath.Join(b.dir, "post.lua")
	if err := os.WriteFile(script, fmt.Appendf(nil, wrkScript, l.Body), 0o600); err != nil {
		return r, err
	}
	args := []string{"-t1", fmt.Sprint("-c", l.Callers), fmt.Sprint("-d", int(l.Duration.Seconds())), "-s", script}
	for _, h := range l.Header {
		args = append(args, "-H", h)
	}
	scheme := "http://"
	if l.TLS != nil {
		scheme = "https://"
	}
	cmd := exec.CommandContext(ctx, "wrk", append(args, scheme+l.Addr+l.Path)...)
	out, err := cmd.CombinedOutput()
	out = bytes.TrimSpace(out)
	if err == nil {
		_, err = fmt.Sscan(string(out[bytes.LastIndexByte(out, '\n')+1:]), &r.Calls, &r.Errors, &r.Elapsed, &r.P50, &r.P99)
	}
	if err != nil {
		return r, fmt.Errorf("run wrk: %w: %s", err, out)
	}
	r.Elapsed = r.Elapsed * time.Microsecond
	r.P50 = r.P50 * time.Microsecond
	r.P99 = r.P99 * time.Microsecond
	r.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	if r.Errors > 0 {
		r.FirstError = errors.New("wrk counted a socket error or a status above 399")
	}
	return r, nil
}

// runHTTP2 is [loadgen.Run] with all callers on one HTTP/2 connection.
func runHTTP2(ctx context.Context, l loadgen.Load) (loadgen.Result, error) {
	client := &http.Transport{TLSClientConfig: l.TLS.Clone(), Protocols: new(http.Protocols), DisableCompression: true}
	client.Protocols.SetHTTP2(true)
	defer client.CloseIdleConnections()
	header := http.Header{}
	for _, h := range l.Header {
		name, value, _ := strings.Cut(h, ": ")
		header.Set(name, value)
	}
	call := func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+l.Addr+l.Path, bytes.NewReader(l.Body))
		if err != nil {
			return err
		}
		req.Header = header
		res, err := client.RoundTrip(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if _, err = io.Copy(io.Discard, res.Body); err == nil && (res.StatusCode != http.StatusOK || res.ProtoMajor != 2) {
			err = fmt.Errorf("got %s %s", res.Proto, res.Status)
		}
		return err
	}
	if err := call(); err != nil { // opens the connection
		return loadgen.Result{}, err
	}
	return loadgen.Measure(ctx, l.Callers, l.Duration, call)
}

// selfSigned returns the baseline's TLS configuration. Its key is as cheap as a node's.
func selfSigned() (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}, err
}
