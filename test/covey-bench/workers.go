package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

const (
	// batchTask is the Python twin of what bench-handler does for a batch.
	batchTask = `import sys, time

def handler(e, context=None):
    if context:
        print("began", e["task"], file=sys.stderr, flush=True)
    time.sleep(e["fetchMS"] / 1000)
    held = b"x" * e["holdBytes"]
    end = time.thread_time() + e["cpuUS"] / 1e6
    while time.thread_time() < end:
        sum(range(5000))
    return time.time()
`
	// poolDriver and celeryDriver read events from standard input, and print the seconds until the last has ended.
	poolDriver = `import concurrent.futures, json, sys, time
from main import handler

events = [json.loads(line) for line in sys.stdin]
with concurrent.futures.ProcessPoolExecutor(int(sys.argv[1])) as pool:
    began = time.time()
    print(max(pool.map(handler, events)) - began)
`
	celeryDriver = `import json, os, sys, time
import celery, main

app = celery.Celery("tasks", broker=os.environ["REDIS"], backend=os.environ["REDIS"])
app.conf.task_acks_late = True  # as in Covey, a task outlives its worker
work = app.task(name="work")(main.handler)

if __name__ == "__main__":
    events = [json.loads(line) for line in sys.stdin]
    while len(app.control.ping(timeout=1)) < 2:
        pass
    began = time.time()
    results = [work.delay(e) for e in events]
    print(max(r.get() for r in results) - began)
`
)

// workersPerCPU is how a person who knows the tasks would size a pool.
func (l batch) workersPerCPU() int {
	if l.wait > 0 {
		return 3
	}
	return 1
}

// batchOnPool runs the tasks in Python's process pool, which has no queue on disk and no network.
func (b *bench) batchOnPool(ctx context.Context, l batch, events []string) (batchRun, error) {
	dir, err := b.writeCode(waiter{files: map[string]string{"main.py": batchTask, "pool.py": poolDriver}})
	if err != nil {
		return batchRun{}, err
	}
	cmd := exec.CommandContext(ctx, "taskset", "-c", "0,1", "/usr/bin/python3", "pool.py", fmt.Sprint(2*l.workersPerCPU()))
	cmd.Dir = dir
	return drive(cmd, events)
}

// batchOnCelery runs the tasks on two Celery workers that have a CPU each. Redis keeps them only in memory.
func (b *bench) batchOnCelery(ctx context.Context, l batch, events []string) (batchRun, error) {
	if _, err := os.Stat(deps + "/celery"); err != nil {
		return batchRun{}, fmt.Errorf("%w; run scripts/install-bench-deps", err)
	}
	dir, err := b.writeCode(waiter{files: map[string]string{"main.py": batchTask, "tasks.py": celeryDriver}})
	if err != nil {
		return batchRun{}, err
	}
	s := &server{}
	defer s.stop()
	redis, err := s.listen(ctx, func(port int) *exec.Cmd {
		return pinned("0,1", "redis-server", "--bind", "127.0.0.1", "--port", fmt.Sprint(port), "--save", "", "--dir", dir)
	})
	if err != nil {
		return batchRun{}, fmt.Errorf("start Redis: %w; run scripts/install-test-deps", err)
	}
	env := []string{"PYTHONPATH=" + deps + "/celery", "REDIS=redis://" + redis, "C_FORCE_ROOT=1", "PYTHONWARNINGS=ignore"}
	prefetch := "1" // more would leave one worker idle at the end
	if l.cpu < 100*time.Millisecond {
		prefetch = "4" // Celery's default, which hides the round trip
	}
	for _, cpu := range []string{"0", "1"} {
		cmd := pinned(cpu, "/usr/bin/python3", "-m", "celery", "--quiet", "--app", "tasks", "worker", "--hostname", "cpu"+cpu+"@localhost",
			"--concurrency", fmt.Sprint(l.workersPerCPU()), "--prefetch-multiplier", prefetch, "--without-gossip", "--without-mingle")
		cmd.Dir = dir
		cmd.Env = env
		cmd.Stderr = os.Stderr
		worker, err := start(cmd)
		if err != nil {
			return batchRun{}, err
		}
		s.stops = append(s.stops, worker.terminate) // a kill would leave its processes running
	}
	cmd := exec.CommandContext(ctx, "taskset", "-c", "0,1", "/usr/bin/python3", "tasks.py")
	cmd.Dir = dir
	cmd.Env = env
	return drive(cmd, events)
}

// drive gives the events to a driver.
func drive(cmd *exec.Cmd, events []string) (batchRun, error) {
	cmd.Stdin = strings.NewReader(strings.Join(events, "\n"))
	cmd.Stderr = os.Stderr
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		return batchRun{}, fmt.Errorf("run the driver: %w", err)
	}
	seconds, err := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	return batchRun{last: seconds}, err
}
