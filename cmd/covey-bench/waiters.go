package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/cmd/covey-bench/loadgen"
)

// These handlers wait like bench-handler, and return when they started and ended. The one for
// Node.js holds a connection meanwhile if the event has a port.
const (
	waitingNode = `import net from 'node:net'
import { once } from 'node:events'
export async function handler(e) {
  const socket = e.port && net.connect(e.port, '127.0.0.1')
  if (socket) await once(socket, 'data')
  const start = Date.now()
  await new Promise(done => setTimeout(done, Math.max(0, Math.min(e.ms, (e.until ?? Infinity) - start))))
  if (socket?.destroyed) throw new Error('the connection closed early')
  if (socket) socket.destroy()
  return { start, end: Date.now() }
}
`
	// waitingPython needs a prelude, a keyword and a sleep function.
	waitingPython = `import time
%s
%s handler(e, context):
    start = int(time.time() * 1000)
    %s(max(0, min(e["ms"], e.get("until", float("inf")) - start)) / 1000)
    return {"start": start, "end": int(time.time() * 1000)}
`
	// waitEvent makes a handler wait as if for a database.
	waitEvent = `{"ms":100}`
)

// waiter is a function that waits.
type waiter struct {
	title, runtime string
	files          map[string]string // nil for bench-handler
}

// receipt is a waiter's response. Times are Unix milliseconds.
type receipt struct {
	Start, End int64
	Node       string
}

func waiters() map[string]waiter {
	python := func(prelude, keyword, sleep string) map[string]string {
		return map[string]string{"main.py": fmt.Sprintf(waitingPython, prelude, keyword, sleep)}
	}
	boto3 := python("import boto3\nsqs = boto3.client('sqs')", "def", "time.sleep")
	boto3["requirements.txt"] = "boto3\n"
	node := map[string]string{"index.mjs": waitingNode}
	return map[string]waiter{
		"go":       {"Go", "go", nil},
		"lambda":   {"Go on `lambda`", "lambda", nil},
		"nodejs":   {"Node.js", "nodejs", node},
		"outbound": {"Node.js, a connection each", "nodejs", node},
		"python":   {"Python", "python", python("", "def", "time.sleep")},
		"asyncio":  {"Async Python", "python", python("import asyncio", "async def", "await asyncio.sleep")},
		"boto3":    {"Python with boto3", "python", boto3},
	}
}

// sharedCalls is the concurrency of Node.js and Python handlers, which by default take one call.
const sharedCalls = 256

// handler returns the path of bench-handler.
func (b *bench) handler() string { return filepath.Join(b.functions, "bench-handler") }

// deployWaiter deploys the function "wait" with the command line, and leaves it cold. It then lets
// the node finish its background work.
func (b *bench) deployWaiter(ctx context.Context, w waiter, flags ...string) error {
	code, err := os.MkdirTemp(b.dir, "code-")
	if err != nil {
		return err
	}
	if w.runtime == "lambda" {
		program, err := os.ReadFile(b.handler())
		if err != nil {
			return err
		}
		w.files = map[string]string{"bootstrap": string(program)}
	}
	for name, content := range w.files {
		err = errors.Join(err, os.WriteFile(filepath.Join(code, name), []byte(content), 0o755))
	}
	if err != nil {
		return err
	}
	if w.files == nil {
		code = b.handler()
	}
	if w.runtime == "nodejs" || w.runtime == "python" {
		flags = append(flags, "--concurrency", fmt.Sprint(sharedCalls))
	}
	args := append([]string{"deploy", "wait", code, "--no-check", "--runtime", w.runtime, "--data-dir", b.cluster.members[0].dir}, flags...)
	if out, err := exec.CommandContext(ctx, b.covey, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("deploy: %w: %s", err, out)
	}
	pause(ctx, time.Second)
	return nil
}

// invocations returns a load of calls to a function, without callers or a duration.
func (b *bench) invocations(m *member, name string, body []byte) loadgen.Load {
	app, name := splitName(name)
	path := "/v1/functions/" + name + "/invocations"
	if app != "default" {
		path = "/v1/apps/" + app + "/functions/" + name + "/invocations"
	}
	return loadgen.Load{
		Addr: m.api, Path: path, Body: body, WantBody: -1,
		Header: []string{"Authorization: Bearer " + b.cluster.token, "Content-Type: application/json"},
	}
}

// usageAfter samples the first node's instances and memory after a delay. The returned function
// waits for the sample.
func (b *bench) usageAfter(ctx context.Context, delay time.Duration) func() []cell {
	sampled := make(chan []cell, 1)
	go func() { // ends with the sample, which the caller awaits
		pause(ctx, delay)
		instances, pid := "unknown", b.cluster.members[0].pid()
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
			if n++; first == nil {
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
