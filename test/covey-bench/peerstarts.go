package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// This file starts Covey and each peer. Every system syncs each write. Where a peer's default would make it easy to
// beat, it gets a better setting, and queueSystem.settings names that.

const (
	systemPython = "/usr/bin/python3"
	// sharedCalls is the concurrency of a process whose calls wait.
	sharedCalls  = 512
	redisSetting = "Redis with appendfsync always"
)

// coveyStarter returns what starts a binary's nodes, with the task or the workflow.
func (b *bench) coveyStarter(binary string) func(context.Context, *queueSystem) error {
	return func(ctx context.Context, s *queueSystem) (err error) {
		if s.cluster, err = startCluster(ctx, binary, s.dir, s.contest.nodes); err != nil {
			return err
		}
		s.servers.stops = append(s.servers.stops, s.cluster.stop)
		folder, err := b.writeTask(ctx, s)
		if err != nil {
			return err
		}
		if out, err := exec.CommandContext(ctx, binary, "deploy", folder, "--data-dir", s.cluster.members[0].dir).CombinedOutput(); err != nil {
			return fmt.Errorf("deploy: %w: %s", err, out)
		}
		if _, err := s.cluster.groupLeader(ctx, "events"); err != nil {
			return err
		}
		sdks, err := filepath.Abs("plugins/sdk")
		if err != nil {
			return err
		}
		var addresses []string
		for _, m := range s.cluster.members {
			addresses = append(addresses, m.api)
		}
		s.env = append(s.env, "COVEY_ADDR="+addresses[0], "COVEY_TOKEN="+s.cluster.token, "NODE_PATH="+sdks+"/node", "PYTHONPATH="+sdks+"/python")
		switch {
		case s.contest.transactional:
			return s.startOutbox(ctx, binary)
		case s.contest.durable || s.contest.language == "go":
			return s.startOwnDriver(ctx, "covey", addresses...)
		case s.contest.language == "nodejs":
			return s.startDriver(ctx, "node", "driver.js", "covey")
		}
		return s.startDriver(ctx, systemPython, "driver.py", "covey")
	}
}

// writeTask returns a folder with the contest's function.
func (b *bench) writeTask(ctx context.Context, s *queueSystem) (folder string, _ error) {
	c := s.contest
	folder = filepath.Join(s.dir, taskName)
	if err := s.copyPrograms(folder); err != nil {
		return "", err
	}
	lines := []string{"name: " + taskName, "runtime: " + c.language}
	awaits := c.language == "python" && c.variant.ms > 0
	var extra string // a file, or a folder's contents
	switch {
	case c.durable:
		lines = append(lines, "durable: true", "noInstall: true", "handler: durable.handler")
		extra = deps + "/durable-" + c.language + "/."
	case c.language == "go":
		lines = append(lines, "code: bench-task")
		extra = filepath.Join(b.functions, "bench-task")
	case awaits:
		lines = append(lines, "handler: work.atask")
	default:
		lines = append(lines, "handler: work.task")
	}
	if !c.durable { // the trigger has the default settings, and exists so that it can be paused
		lines = append(lines, "triggers: {"+taskName+": {async: true}}")
	}
	s.settings = "defaults"
	if c.language == "nodejs" || awaits {
		s.settings = fmt.Sprint("concurrency: ", sharedCalls)
		lines = append(lines, s.settings)
	}
	if awaits {
		s.settings += ", and an async handler"
	}
	if extra != "" {
		if out, err := exec.CommandContext(ctx, "cp", "-a", extra, folder).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s; run scripts/install-bench-deps peers", out)
		}
	}
	return folder, os.WriteFile(filepath.Join(folder, "covey.yaml"), []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

// startOwnDriver starts this program as the driver of a system; see runDriver.
func (s *queueSystem) startOwnDriver(ctx context.Context, system string, servers ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return s.startDriver(ctx, append([]string{self, "drive", system}, servers...)...)
}

func startRiver(ctx context.Context, s *queueSystem) error {
	s.settings = "MaxWorkers 2,000, FetchCooldown 2 ms, FetchPollInterval 20 ms, 32 connections; PostgreSQL with shared_buffers 1 GB and max_wal_size 4 GB"
	database, err := s.startDatabase(ctx)
	if err != nil {
		return err
	}
	s.env = append(s.env, "DATABASE_URL="+databaseURL(database))
	if err := migrateRiver(ctx, s.env); err != nil {
		return err
	}
	if err := s.startWorkers(ctx, 1, riverProgram, "work", "2000"); err != nil {
		return err
	}
	return s.startDriver(ctx, riverProgram, "drive")
}

func (s *queueSystem) startRedis(ctx context.Context) (port string, _ error) {
	return s.listen(ctx, roleServer, func(port string) []string {
		return []string{"redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", "--appendonly", "yes", "--appendfsync", "always"}
	})
}

func startBullMQ(ctx context.Context, s *queueSystem) error {
	concurrency := 64 // more is slower, unless the tasks wait
	if s.contest.variant.ms > 0 {
		concurrency = sharedCalls
	}
	s.settings = fmt.Sprintf("a worker for each CPU, with concurrency %d; %s", concurrency, redisSetting)
	s.env = append(s.env, "NODE_PATH="+deps+"/peers-nodejs/node_modules")
	port, err := s.startRedis(ctx)
	if err != nil {
		return err
	}
	if err := s.startWorkers(ctx, runtime.NumCPU(), "node", "worker.js", "bullmq", port, fmt.Sprint(concurrency)); err != nil {
		return err
	}
	return s.startDriver(ctx, "node", "driver.js", "bullmq", port)
}

func startCelery(ctx context.Context, s *queueSystem) error {
	pool := "--pool solo" // it takes the least CPU time
	if s.contest.variant.ms > 0 {
		pool = "--concurrency 16"
	}
	s.settings = fmt.Sprintf("a worker for each CPU, with %s, late acknowledgments, a prefetch of 64, 64 connections, and no gossip or heartbeats; %s", pool, redisSetting)
	port, err := s.startRedis(ctx)
	if err != nil {
		return err
	}
	s.env = append(s.env, "PYTHONPATH="+deps+"/peers-python", "REDIS=redis://127.0.0.1:"+port, "C_FORCE_ROOT=1")
	for i := range runtime.NumCPU() {
		worker := fmt.Sprintf("%s -m celery --quiet --app on_celery worker --hostname %d@localhost --without-gossip --without-mingle --without-heartbeat %s", systemPython, i, pool)
		if err := s.startWorkers(ctx, 1, strings.Fields(worker)...); err != nil {
			return err
		}
	}
	return s.startDriver(ctx, systemPython, "driver.py", "celery")
}

// natsConfig takes a server's number, its two ports, and the routes to all servers.
const natsConfig = `server_name: nats-%[1]d
listen: "127.0.0.1:%[2]s"
jetstream { store_dir: "nats-%[1]d", sync_interval: always }
cluster { name: bench, listen: "127.0.0.1:%[3]s", routes: [%[4]s] }
`

func startJetStream(ctx context.Context, s *queueSystem) error {
	s.settings = "sync_interval always, a replica on each server, MaxAckPending 2,048; it stores no results"
	n := s.contest.nodes
	ports, err := freePorts(2 * n)
	if err != nil {
		return err
	}
	routes := `"nats://127.0.0.1:` + strings.Join(ports[n:], `", "nats://127.0.0.1:`) + `"`
	var addresses []string
	for i := range n {
		config := filepath.Join(s.dir, fmt.Sprintf("nats-%d.conf", i))
		if err := os.WriteFile(config, fmt.Appendf(nil, natsConfig, i, ports[i], ports[n+i], routes), 0o644); err != nil {
			return err
		}
		if err := s.spawn(ctx, roleServer, nil, deps+"/nats/nats-server", "--config", config); err != nil {
			return err
		}
		addresses = append(addresses, "127.0.0.1:"+ports[i])
		if err := awaitListener(ctx, addresses[i]); err != nil {
			return err
		}
	}
	if err := s.startOwnDriver(ctx, "jetstream", addresses...); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return s.startWorkers(ctx, 1, self, "jetstream-worker", addresses[0])
}

func startRestate(ctx context.Context, s *queueSystem) error {
	ports, err := freePorts(3)
	if err != nil {
		return err
	}
	ingress, admin := "127.0.0.1:"+ports[0], "127.0.0.1:"+ports[1]
	s.env = append(s.env, "NODE_PATH="+deps+"/peers-nodejs/node_modules", "PYTHONPATH="+deps+"/peers-python",
		"RESTATE_INGRESS__BIND_ADDRESS="+ingress, "RESTATE_ADMIN__BIND_ADDRESS="+admin, "RESTATE_BIND_ADDRESS=127.0.0.1:"+ports[2],
		"RESTATE_ADVERTISED_ADDRESS=http://127.0.0.1:"+ports[2], "RESTATE_LISTEN_MODE=tcp",
		"RESTATE_DISABLE_TELEMETRY=true", "RESTATE_LOG_FILTER=error", "RESTATE_LOGGING=ERROR")
	if err := s.spawn(ctx, roleServer, nil, deps+"/restate-server"); err != nil {
		return err
	}
	s.settings = "one worker, and only errors in the logs"
	if s.contest.language == "python" {
		s.settings += "; on Granian"
	}
	port, err := s.listen(ctx, roleWorker, func(port string) []string {
		if s.contest.language == "nodejs" {
			return []string{"node", "worker.js", "restate", port}
		}
		return []string{systemPython, "-m", "granian", "--interface", "asginl", "--http", "2", "--host", "127.0.0.1", "--port", port, "on_restate:app"}
	})
	if err != nil {
		return err
	}
	for _, first := range []struct {
		url  string
		body any
	}{
		{"http://" + admin + "/deployments", map[string]string{"uri": "http://127.0.0.1:" + port}},
		{"http://" + ingress + "/" + taskName + "/run", map[string]any{"text": "", "steps": 0}},
	} {
		err := await(ctx, time.Minute, func() error {
			pause(ctx, 100*time.Millisecond)
			return postJSON(ctx, http.DefaultClient, first.url, first.body, new(any))
		})
		if err != nil {
			return err
		}
	}
	return s.startOwnDriver(ctx, "restate", ingress)
}
