package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// drawApp draws a valid file from a small set of names, so that one file renames or takes over the
// parts of another. It also returns the topic of each trigger that has one.
func drawApp(random *rand.Rand) (file map[string]any, topics map[string]string) {
	some := func(all ...string) []string {
		return slices.DeleteFunc(all, func(string) bool { return random.IntN(3) == 0 })
	}
	one := func(all ...string) string { return all[random.IntN(len(all))] }
	functions, sources, triggers, topics := map[string]any{}, map[string]any{}, map[string]any{}, map[string]string{}
	for _, name := range some("a", "b", "c") {
		functions[name] = map[string]any{"folder": one("x", "y"), "memory": one("64MiB", "128MiB")}
	}
	for _, name := range some("topic/t", "topic/u", "queue/q", "table/k") {
		if sources[name] = map[string]any{}; name != "queue/q" && random.IntN(2) == 0 {
			sources[name] = map[string]any{"retention": one("1h", "48h")}
		}
	}
	from := []string{"queue q", "queue r", "topic t", "topic t", "topic u", "route /a", "route /b", "schedule @daily"}
	random.Shuffle(len(from), func(i, j int) { from[i], from[j] = from[j], from[i] })
	for i, name := range some("t1", "t2", "t3", "t4") {
		kind, source, _ := strings.Cut(from[i], " ")
		targets := slices.Sorted(maps.Keys(functions))
		if kind != "route" {
			targets = append(targets, "stream/s")
		} else if len(targets) == 0 {
			continue
		}
		triggers[name] = map[string]any{kind: source, "to": one(targets...), "paused": random.IntN(3) == 0}
		if kind == "topic" {
			topics[name] = source
		}
	}
	return map[string]any{"functions": functions, "sources": sources, "triggers": triggers}, topics
}

func TestAnyFileConvergesAndDeletesNoDataUnconfirmed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, folder := range []string{"x", "y"} {
		if err := os.Mkdir(filepath.Join(dir, folder), 0o755); err != nil {
			t.Fatal(err)
		} else if err := os.WriteFile(filepath.Join(dir, folder, "main.py"), []byte("def handler(e, c): return '"+folder+"'"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	address, token, stop, err := startEvents(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stop() }()
	random := rand.New(rand.NewPCG(testenv.Seed(t), 0)) // rapid would count against TestHostedRuntimesStartEarly
	for app := range testenv.Size(8, 500) {
		covey := func(out any, args ...string) (string, bool) {
			var stdout, stderr strings.Builder
			variables := map[string]string{"COVEY_ADDR": address, "COVEY_TOKEN": token, "COVEY_APP": fmt.Sprint("app", app)}
			env := Env{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, LookupEnv: func(name string) (string, bool) { v, ok := variables[name]; return v, ok }}
			ok := Run(t.Context(), env, append(args, "-o", "json")) == ExitOK
			if out != nil && (!ok || json.Unmarshal([]byte(stdout.String()), out) != nil) {
				t.Fatalf("%v: %s%s", args, &stdout, &stderr)
			}
			return stderr.String(), ok
		}
		// data names what must survive, with its retention: the sources. It also counts the events that wait for triggers.
		data := func() map[string]uint64 {
			all := map[string]uint64{}
			var sources []wire.Source
			for _, kind := range []string{"queue", "table", "stream"} {
				covey(&sources, kind, "list")
				for _, s := range sources {
					all[s.Kind+"/"+s.Name] = uint64(s.RetentionMS)
				}
				sources = nil
			}
			testenv.Until(t, "the topic's events have reached their triggers", func() bool {
				var b wire.Backlog
				covey(&b, "queue", "backlog")
				behind := func(s wire.StreamStatus) bool {
					return slices.ContainsFunc(slices.Collect(maps.Values(s.Triggers)), func(position uint64) bool { return position < s.Last })
				}
				return !slices.ContainsFunc(b.Streams, behind)
			})
			var b wire.Backlog
			covey(&b, "queue", "backlog")
			all["triggers"] = 0
			for _, q := range b.Queues {
				all["triggers"] += q.Ready + q.Delayed + q.Leased + q.Dead
			}
			return all
		}
		before := data()
		keeps := func(what string) {
			after := data()
			for name, retention := range before {
				if now, ok := after[name]; !ok || now < retention {
					t.Fatalf("%s deleted data of %s", what, name)
				}
			}
		}
		for range 6 {
			file, topics := drawApp(random)
			file["app"] = fmt.Sprint("app", app)
			text, _ := json.Marshal(file) // JSON is YAML
			if err := os.WriteFile(filepath.Join(dir, "covey.yaml"), text, 0o644); err != nil {
				t.Fatal(err)
			}
			var plan wire.Plan
			said, ok := covey(nil, "deploy", dir)
			if keeps("a deploy"); !ok && !strings.Contains(said, "--yes") {
				t.Fatalf("%s: %s", text, said)
			} else if !ok {
				covey(new(wire.Plan), "deploy", dir, "--yes")
			}
			if covey(&plan, "deploy", dir, "--dry-run"); len(plan.Steps) > 0 {
				t.Fatalf("%s has not converged: %+v", text, plan.Steps)
			}
			for _, topic := range topics {
				if topic == "t" {
					covey(nil, "topic", "publish", "t", "-d", "{}")
				}
			}
			if before = data(); random.IntN(3) == 0 {
				if said, ok := covey(nil, "rollback"); !ok && !strings.Contains(said, "no earlier release") && !strings.Contains(said, "which has been deleted") {
					t.Fatalf("rollback: %s", said)
				}
				keeps("a rollback")
			}
		}
	}
}

func TestAPIRefusesAnUnconfirmedRollback(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, "deploy --no-check shop/mine "+s.dir+"/f", "")
	s.want(ExitOK, "deploy --no-check shop/theirs "+s.dir+"/f", "")
	api := s.Client()
	defer api.Close()
	if _, err := api.RollbackApp(t.Context(), "shop", wire.AppRollback{}); !errors.Is(err, client.ErrConflict) {
		t.Errorf("a rollback without a base: %v", err)
	}
	s.want(ExitOK, "function list", "theirs")
}
