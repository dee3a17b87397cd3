package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	projectTasks = 40
	// callsAtOnce is the function's maxConcurrency, and the size of Celery's pool.
	callsAtOnce = 4
)

func (b *bench) taskSteps() []step {
	return []step{
		{name: "tasks django", nodes: noNodes, run: b.tasksBesideCelery, timeout: 3 * b.plan.timeout},
		{name: "tasks deploy", nodes: noNodes, run: b.deploysOfTasks, timeout: 2 * b.plan.timeout},
		{name: "tasks call", nodes: 1, run: b.callsOfTasks},
		{name: "tasks schedules", nodes: 1, run: b.callsBesideSchedules, timeout: 2 * b.plan.timeout},
	}
}

// shop is the Django project in testdata/tasks, with its database and the system that runs its tasks.
type shop struct {
	*queueSystem
	port     string
	database *pgx.Conn
}

// openShop copies the project and starts its database. The caller must stop it, also after an error.
func (b *bench) openShop(ctx context.Context) (*shop, error) {
	system, err := newQueueSystem(b.dir, contest{language: "go"}) // which needs no programs
	s := &shop{queueSystem: system}
	if err != nil {
		return s, err
	}
	address, err := s.servers.startPostgres(ctx, "--fsync=off")
	if err != nil {
		return s, fmt.Errorf("start PostgreSQL: %w; run scripts/install-test-deps", err)
	}
	_, s.port, _ = strings.Cut(address, ":")
	if err := await(ctx, time.Minute, func() (err error) {
		s.database, err = pgx.Connect(ctx, "postgres://postgres@"+address+"?application_name=bench")
		return err
	}); err != nil {
		return s, err
	}
	s.servers.stops = append(s.servers.stops, func() { _ = s.database.Close(context.Background()) })
	s.env = append(s.env, "DJANGO_SETTINGS_MODULE=settings", "DATABASE_PORT="+s.port, fmt.Sprint("TASKS=", projectTasks))
	_, err = s.database.Exec(ctx, "create table shop_run (id serial primary key, name text)")
	return s, errors.Join(err, os.CopyFS(s.folder(), os.DirFS("test/covey-bench/testdata/tasks")))
}

func (s *shop) folder() string { return filepath.Join(s.dir, "project") }

func (s *shop) count(ctx context.Context, from string) (n int, _ error) {
	err := s.database.QueryRow(ctx, "select count(*) from "+from).Scan(&n)
	return n, err
}

func (s *shop) imports(ctx context.Context) (int, error) {
	return s.count(ctx, "shop_run where name = 'import'")
}

func (b *bench) shopOnCovey(ctx context.Context, s *shop) (err error) {
	if s.cluster, err = startCluster(ctx, b.covey, s.dir, 1, "--runtimes", "python"); err != nil {
		return err
	}
	s.servers.stops = append(s.servers.stops, s.cluster.stop)
	sdk, err := filepath.Abs("plugins/sdk/python")
	if err != nil {
		return err
	}
	s.env = append(s.env, "COVEY_ADDR="+s.cluster.members[0].api, "COVEY_TOKEN="+s.cluster.token, "PYTHONPATH="+sdk+":"+deps+"/tasks-celery")
	if out, err := exec.CommandContext(ctx, b.covey, "app", "limits", "default", "--private-network", "127.0.0.1:"+s.port, "--data-dir", s.cluster.members[0].dir).CombinedOutput(); err != nil {
		return fmt.Errorf("open the database to the app: %w: %s", err, out)
	}
	_, err = b.deployShop(ctx, s, projectTasks)
	return err
}

// deployShop deploys a changed project with so many tasks, and returns the command's CPU time.
func (b *bench) deployShop(ctx context.Context, s *shop, tasks int) (time.Duration, error) {
	for name, text := range map[string]string{
		"edit.py":          fmt.Sprintln("EDIT =", time.Now().UnixNano()),
		"requirements.txt": "--no-index\n--find-links " + deps + "/tasks-wheels\ndjango\ndjangorestframework\nrequests\npsycopg[binary]\n",
		"covey.yaml": fmt.Sprintf("name: shop\nruntime: python\nhandler: tasks\nstartTimeout: 1m\nmaxConcurrency: %d\nnetwork: ['127.0.0.1:%s']\n"+
			"env: {DJANGO_SETTINGS_MODULE: settings, DATABASE_PORT: '%[2]s', TASKS: '%d'}\n", callsAtOnce, s.port, tasks),
	} {
		if err := os.WriteFile(filepath.Join(s.folder(), name), []byte(text), 0o644); err != nil {
			return 0, err
		}
	}
	cmd := exec.CommandContext(ctx, b.covey, "deploy", "--yes", s.folder(), "--data-dir", s.cluster.members[0].dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("deploy: %w: %s", err, out)
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

func shopOnCelery(ctx context.Context, s *shop) error {
	port, err := s.startRedis(ctx)
	if err != nil {
		return err
	}
	s.env = append(s.env, "PYTHONPATH="+s.folder()+":"+deps+"/tasks-celery", "REDIS=redis://127.0.0.1:"+port, "C_FORCE_ROOT=1")
	return s.startWorkers(ctx, 1, systemPython, "-m", "celery", "--quiet", "--app", "on_celery", "worker", "--concurrency", fmt.Sprint(callsAtOnce))
}

// shopPeak has the highest samples of a backlog. Memory is in KiB.
type shopPeak struct{ workers, server, connections float64 }

// tasksBesideCelery works off a backlog of all tasks on each system in turn, with fresh processes in every round.
func (b *bench) tasksBesideCelery(ctx context.Context) error {
	starts := map[string]func(context.Context, *shop) error{"Celery": shopOnCelery, "Covey": b.shopOnCovey}
	peaks := map[string][]shopPeak{}
	names := []string{"Celery", "Covey"}
	for range b.plan.rounds {
		for _, name := range names {
			peak, err := b.workOffShop(ctx, starts[name])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			peaks[name] = append(peaks[name], peak)
		}
	}
	workers := func(name string) float64 { return medianBy(peaks[name], func(p shopPeak) float64 { return p.workers }) }
	for _, name := range names {
		most := slices.MaxFunc(peaks[name], func(a, b shopPeak) int { return int(a.connections - b.connections) })
		b.report.add(row{Name: fmt.Sprintf("%d tasks on %s", projectTasks, name), Value: workers(name), Cells: []cell{
			{"workers' memory", mebibytes(workers(name))},
			{"ratio", number(workers(name) / workers("Celery"))},
			{"database connections", count(int(most.connections))},
			{"memory of Redis or the node", mebibytes(medianBy(peaks[name], func(p shopPeak) float64 { return p.server }))},
		}})
	}
	return nil
}

func (b *bench) workOffShop(ctx context.Context, start func(context.Context, *shop) error) (peak shopPeak, _ error) {
	s, err := b.openShop(ctx)
	defer s.stop()
	if err != nil {
		return peak, err
	}
	if err := start(ctx, s); err != nil {
		return peak, err
	}
	calls := b.sized(10) * projectTasks
	s.env = append(s.env, "PGAPPNAME=bench")
	if err := s.spawn(ctx, roleClient, nil, systemPython, filepath.Join(s.folder(), "driver.py"), fmt.Sprint(calls)); err != nil {
		return peak, err
	}
	for done := 0; done < calls; pause(ctx, 250*time.Millisecond) {
		connections, err := s.count(ctx, "pg_stat_activity where backend_type = 'client backend' and application_name <> 'bench'")
		if err == nil {
			done, err = s.count(ctx, "shop_run where name <> 'import'")
		}
		if err != nil {
			return peak, fmt.Errorf("after %d of %d calls: %w\n%s", done, calls, err, s.lastOutput())
		}
		workers, server := s.memory()
		peak = shopPeak{max(peak.workers, workers), max(peak.server, server), max(peak.connections, float64(connections))}
	}
	return peak, nil
}

// memory returns the PSS of the workers and of the server in KiB. All processes that a node has started count as workers.
func (s *shop) memory() (workers, server float64) {
	var serverPID int
	var pids []int
	if s.cluster != nil {
		serverPID = s.cluster.members[0].pid()
		pids = descendants(serverPID)
	} else {
		serverPID = s.pids[roleServer][0]
		pids = append(descendants(s.pids[roleWorker][0]), s.pids[roleWorker][0])
	}
	for _, pid := range pids {
		pss, _ := memory(pid)
		workers += pss
	}
	server, _ = memory(serverPID)
	return workers, server
}

// deploysOfTasks measures deploys of changed code. The first deploy has installed the dependencies.
func (b *bench) deploysOfTasks(ctx context.Context) error {
	s, err := b.openShop(ctx)
	defer s.stop()
	if err != nil {
		return err
	}
	if err := b.shopOnCovey(ctx, s); err != nil {
		return err
	}
	type deploy struct{ node, command, imports float64 }
	sizes := []int{4, 100}
	deploys := map[int][]deploy{}
	node := s.cluster.members[0].pid()
	for range b.plan.rounds {
		for _, tasks := range sizes {
			// The measured deploy then changes only the code, and neither adds nor removes a task.
			_, err := b.deployShop(ctx, s, tasks)
			pause(ctx, settleTime)
			before, beforeErr := s.imports(ctx)
			used := familyCPU(node)
			command, deployErr := b.deployShop(ctx, s, tasks)
			pause(ctx, settleTime)
			after, afterErr := s.imports(ctx)
			if err := errors.Join(err, beforeErr, deployErr, afterErr); err != nil {
				return err
			}
			deploys[tasks] = append(deploys[tasks], deploy{(familyCPU(node) - used).Seconds(), command.Seconds(), float64(after - before)})
		}
	}
	for _, tasks := range sizes {
		b.report.add(row{Name: fmt.Sprintf("a deploy of %d tasks", tasks), Cells: []cell{
			{"imports", number(medianBy(deploys[tasks], func(d deploy) float64 { return d.imports }))},
			{"CPU of the node and its instances", figure(medianBy(deploys[tasks], func(d deploy) float64 { return d.node }), 2) + " s"},
			{"CPU of the command", figure(medianBy(deploys[tasks], func(d deploy) float64 { return d.command }), 2) + " s"},
		}})
	}
	return nil
}

// settleTime lets a node finish what a deploy has begun, such as stopping the old instance.
const settleTime = 3 * time.Second

// familyCPU returns the CPU time of a process and its descendants, including those that have ended.
func familyCPU(pid int) (sum time.Duration) {
	const tick = 10 * time.Millisecond
	for _, p := range append(descendants(pid), pid) {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p))
		if err != nil {
			continue // it has ended
		}
		sum += processCPU(p)
		for _, ofChildren := range strings.Fields(string(raw[bytes.LastIndexByte(raw, ')')+1:]))[13:15] { // cutime and cstime
			ticks, _ := strconv.Atoi(ofChildren)
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}
