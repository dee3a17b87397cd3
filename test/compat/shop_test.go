package compat

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	_ "github.com/covey-dev/covey/cmd/covey/hosted" // the test binary hosts the runtimes
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

const app = "shop"

// frozenAt is the time on the nodes' clocks during a freeze. The tests set the clocks relative to it,
// so nothing expires. It lies in the past, so any dependence on the real time shows at once.
var frozenAt = time.Date(2025, time.June, 1, 12, 0, 0, 0, time.UTC)

// large is a payload that is stored as a blob.
var large = strings.Repeat("large payload ", 40_000)

// shop is a cluster with one app, and an admin's client.
type shop struct {
	*client.Client
	t       *testing.T
	cluster *nodetest.Cluster
	node    *nodetest.Node
}

// start runs a node whose clock shows now. If prepare is set, it provides a data directory and returns its admin token.
func start(t *testing.T, now time.Time, prepare func(*node.Config) string) *shop {
	t.Helper()
	program, err := os.Executable()
	must(t, err)
	var token string
	wall := new(clock.Skewed)
	wall.Skew(time.Until(now))
	c := nodetest.Start(t, 1, func(cfg *node.Config) {
		cfg.Program, cfg.Runtimes, cfg.Build, cfg.Clock = program, []string{"exec", "lambda", "workerd", "azure"}, "build-of-"+cfg.Name, wall
		if prepare != nil {
			token = prepare(cfg)
		} else { // only a freeze needs an interpreter
			cfg.Runtimes = append(cfg.Runtimes, "python")
		}
	})
	if prepare != nil {
		c.Token = token
	}
	s := &shop{Client: c.Client(), t: t, cluster: c, node: c.Nodes[0]}
	t.Cleanup(s.Close)
	return s
}

func opener(data string) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(data)), nil }
}

func (s *shop) upload(data string) wire.Blob { return s.uploadFor(app, data) }

func (s *shop) uploadFor(app, data string) wire.Blob {
	s.t.Helper()
	blob := wire.Blob{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(data))), Size: uint64(len(data))}
	must(s.t, errOf(s.UploadFor(s.t.Context(), app, blob, opener(data))))
	return blob
}

// script returns spec with a shell script as its code.
func (s *shop) script(text string, spec wire.FunctionSpec) wire.FunctionSpec {
	s.t.Helper()
	var code bytes.Buffer
	must(s.t, archive.PackFile(&code, "run", strings.NewReader(text), true))
	blob := s.upload(code.String())
	spec.Runtime, spec.Command, spec.Artifacts = "exec", "./run", []wire.Artifact{{Digest: blob.Digest, Size: blob.Size}}
	spec.MinSandbox, spec.TimeoutMS = "none", 60_000
	return spec
}

// release deploys an app as `covey deploy` does.
func (s *shop) release(spec wire.AppSpec) {
	t, ctx := s.t, s.t.Context()
	t.Helper()
	plan, err := s.PlanRelease(ctx, app, spec)
	must(t, err)
	in := wire.ReleaseRequest{AppSpec: spec, Base: plan.Base, NoCheck: true}
	in.Functions = map[string]wire.AppFunction{}
	for name, f := range spec.Functions {
		staged, err := s.Deploy(ctx, app, name, wire.DeployRequest{FunctionSpec: f.FunctionSpec, Staged: true, NoCheck: true})
		must(t, err)
		in.Functions[name] = wire.AppFunction{Version: staged.Number}
	}
	must(t, errOf(s.CreateRelease(ctx, app, in)))
}

func (s *shop) publish(kind, name string, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		event := wire.Publication{Event: wire.Event{Text: text, Key: "key"}}
		must(s.t, errOf(s.Publish(s.t.Context(), app, kind, name, event)))
	}
}

func (s *shop) receive(queue string) wire.Received {
	s.t.Helper()
	var got []wire.Received
	testenv.Eventually(s.t, "receive from "+queue, func() (err error) {
		got, err = s.Receive(s.t.Context(), app, queue, wire.ReceiveRequest{Max: 1, WaitMS: 1000, VisibilityTimeoutMS: 600_000})
		if err == nil && len(got) == 0 {
			return errors.New("it is empty")
		}
		return err
	})
	return got[0]
}

func (s *shop) awaitExecution(what string, done func(*wire.ExecutionDetail) bool) (x *wire.ExecutionDetail) {
	s.t.Helper()
	testenv.Eventually(s.t, "the execution "+what, func() (err error) {
		x, err = s.Execution(s.t.Context(), app, "order-1", wire.ExecutionQuery{Function: "order"})
		if err == nil && !done(x) {
			return fmt.Errorf("it is %+v", x)
		}
		return err
	})
	return x
}

// deployGone deploys the function that a freeze deletes, and returns its version.
func (s *shop) deployGone() uint64 {
	s.t.Helper()
	v, err := s.Deploy(s.t.Context(), app, "gone", wire.DeployRequest{FunctionSpec: s.script("#!/bin/sh\n", wire.FunctionSpec{}), NoCheck: true})
	must(s.t, err)
	return v.Number
}

// shows waits until a GET responds with all of the texts.
func (s *shop) shows(path string, texts ...string) {
	s.t.Helper()
	testenv.Eventually(s.t, "GET "+path, func() error {
		status, body := s.send(s.node, "GET "+path, "")
		for _, text := range texts {
			if status != http.StatusOK || !strings.Contains(body, text) {
				return fmt.Errorf("want %s, got %d %.3000s", text, status, body)
			}
		}
		return nil
	})
}

// send makes a request, given as "METHOD /path", without the Go client.
func (s *shop) send(to *nodetest.Node, request, body string) (status int, response string) {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+to.Config.API+path, strings.NewReader(body))
	must(s.t, err)
	r.Header.Set("Authorization", "Bearer "+s.cluster.Token)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	must(s.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(s.t, err)
	return resp.StatusCode, string(text)
}

func delayed() wire.Publication {
	return wire.Publication{Event: wire.Event{Text: "not yet"}, DelayMS: new(int64(900_000)), Dedup: "once"}
}

func objects() map[string]string {
	return map[string]string{"small.txt": "small", "dir/large.txt": large}
}
