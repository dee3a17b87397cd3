package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// waitEvent makes a handler wait as if for a database.
const waitEvent = `{"ms":100}`

// waiter is a function that waits.
type waiter struct {
	title, runtime string
	files          map[string]string // nil for bench-handler
	concurrency    uint32            // as in the template of `covey new`, or 0 for the default
	command        string            // of a web app
}

// receipt is a waiter's response. Times are Unix milliseconds.
type receipt struct {
	Start, End int64
	Node       string
}

func waiters() map[string]waiter {
	python := func(prelude, keyword, sleep string) map[string]string {
		return map[string]string{"main.py": fmt.Sprintf(pythonHandler, prelude, keyword, sleep)}
	}
	prefork := python("", "def", "time.sleep")
	prefork["server.py"] = preforkServer
	node := map[string]string{"index.mjs": nodeHandler}
	web := map[string]string{"index.mjs": nodeHandler, "server.mjs": nodeServer}
	return map[string]waiter{
		"go":       {title: "Go", runtime: "go"},
		"lambda":   {title: "Go on `lambda`", runtime: "lambda"},
		"unshared": {title: "Node.js, unshared", runtime: "nodejs", files: node},
		"nodejs":   {title: "Node.js", runtime: "nodejs", files: node, concurrency: 1000},
		"outbound": {title: "Node.js, a connection each", runtime: "nodejs", files: node, concurrency: 1000},
		"python":   {title: "Python", runtime: "python", files: python("", "def", "time.sleep"), concurrency: 64},
		"asyncio":  {title: "Async Python", runtime: "python", files: python("import asyncio", "async def", "await asyncio.sleep"), concurrency: 1000},
		"web":      {title: "Node.js web app", runtime: "http", files: web, command: "node server.mjs"},
		"prefork":  {title: "Python web app", runtime: "http", files: prefork, command: "python3 server.py"},
	}
}

// handler returns the path of bench-handler.
func (b *bench) handler() string { return filepath.Join(b.functions, "bench-handler") }

// deployWaiter deploys the function "wait" with the command line; flags override w's settings. It
// then lets the nodes finish their background work, and fails unless they are cold.
func (b *bench) deployWaiter(ctx context.Context, w waiter, flags ...string) error {
	code, err := b.writeCode(w)
	if err != nil {
		return err
	}
	if err := b.runCLI(ctx, slices.Concat([]string{"deploy", "wait", code, "--no-check", "--yes"}, w.flags(), flags)...); err != nil {
		return err
	}
	if w.runtime == "http" {
		if err := b.routeTo(ctx, "wait"); err != nil {
			return err
		}
	}
	pause(ctx, time.Second)
	return b.cluster.checkCold(ctx)
}

// routeTo serves a function at /app/default/NAME, to callers with a token.
func (b *bench) routeTo(ctx context.Context, function string) error {
	_, err := b.cluster.client.PutTrigger(ctx, "default", function, wire.TriggerSpec{Function: function, Route: "/" + function}, 0)
	return err
}

// writeCode returns the folder or the executable that has w's program.
func (b *bench) writeCode(w waiter) (string, error) {
	if w.runtime == "lambda" {
		program, err := os.ReadFile(b.handler())
		if err != nil {
			return "", err
		}
		w.files = map[string]string{"bootstrap": string(program)}
	}
	if w.files == nil {
		return b.handler(), nil
	}
	code, err := os.MkdirTemp(b.dir, "code-")
	if err != nil {
		return "", err
	}
	for name, content := range w.files {
		err = errors.Join(err, os.WriteFile(filepath.Join(code, name), []byte(content), 0o755))
	}
	return code, err
}

// flags returns w's settings as flags of `covey deploy`.
func (w waiter) flags() []string {
	flags := []string{"--runtime", w.runtime}
	if w.concurrency > 0 {
		flags = append(flags, "--concurrency", fmt.Sprint(w.concurrency))
	}
	if w.command != "" {
		flags = append(flags, "--command", w.command)
	}
	return flags
}

// checkCold fails if a node has an instance.
func (c *nodes) checkCold(ctx context.Context) error {
	list, err := c.client.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range list {
		if n.Instances > 0 {
			return fmt.Errorf("%s is not cold: it has %d instances before the first call", n.Name, n.Instances)
		}
	}
	return nil
}

// runCLI runs a covey command against the first node.
func (b *bench) runCLI(ctx context.Context, args ...string) error {
	args = append(args, "--data-dir", b.cluster.members[0].dir)
	if out, err := exec.CommandContext(ctx, b.covey, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", args[0], err, out)
	}
	return nil
}

// callsTo returns an open-loop load for a deployed waiter, through the first node.
func (b *bench) callsTo(w waiter) loadgen.Load {
	load := b.cluster.invocations(b.cluster.members[0], "wait", []byte(waitEvent))
	load.Callers = spikeConnections
	if w.runtime == "http" {
		load.Path = "/app/default/wait"
	}
	return load
}

// invocations returns a load of calls to a function, without callers or a duration.
func (c *nodes) invocations(m *member, name string, body []byte) loadgen.Load {
	app, name := splitName(name)
	path := "/v1/functions/" + name + "/invocations"
	if app != "default" {
		path = "/v1/apps/" + app + "/functions/" + name + "/invocations"
	}
	return loadgen.Load{
		Addr: m.api, Path: path, Body: body, WantBody: -1,
		Header: []string{"Authorization: Bearer " + c.token, "Content-Type: application/json"},
	}
}

// usageAfter samples the first node's instances and memory after a delay. The returned function
// waits for the sample.
func (b *bench) usageAfter(ctx context.Context, delay time.Duration) func() []cell {
	sampled := make(chan []cell, 1)
	go func() { // ends with the sample, which the caller awaits
		pause(ctx, delay)
		instances := "unknown"
		pid := b.cluster.members[0].pid()
		if list, err := b.cluster.client.Nodes(ctx); err == nil && len(list) > 0 && list[0].Error == "" {
			instances = count(list[0].Instances)
		}
		var used float64
		for _, p := range descendants(pid) {
			pss, _ := memory(p)
			used += pss
		}
		sampled <- []cell{{"instances", instances}, {"their memory", mebibytes(used)}, {"daemon's memory", mebibytes(anonymous(pid))}}
	}()
	return func() []cell { return <-sampled }
}

// failures returns the number of failed calls, and a note with the first error.
func failures(outcomes []loadgen.Outcome) (n int, note string) {
	var first error
	for _, o := range outcomes {
		if o.Err != nil {
			n++
			if first == nil {
				first = o.Err
			}
		}
	}
	return n, failureNote(n, len(outcomes), first)
}

func failureNote(failed, of int, example error) string {
	if failed == 0 {
		return ""
	}
	return fmt.Sprintf("%s of %s calls failed, for example: %.160v", count(failed), count(of), example)
}
