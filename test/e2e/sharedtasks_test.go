package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

func taskWorkerBin() string { return filepath.Join(filepath.Dir(functionBin), "taskworker") }

// worker returns a function of covey.yaml that has tasks, with further keys.
func worker(name, keys string, tasks ...frame.Task) string {
	declared, _ := json.Marshal(tasks)
	return fmt.Sprintf("  %s: {code: taskworker, env: {%s: '%s'}, %s}\n", name, ledger.TasksVariable, declared, keys)
}

// taskApp is an app of its own on a shared cluster.
type taskApp struct {
	*testing.T
	api       *client.Client
	name, dir string
}

func newTaskApp(t *testing.T, c *cluster, name string) *taskApp {
	a := &taskApp{t, c.client(), name, t.TempDir()}
	for _, program := range []string{taskWorkerBin(), functionBin} {
		binary, err := os.ReadFile(program)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(a.dir, filepath.Base(program)), binary, 0o755))
	}
	return a
}

func (a *taskApp) tryDeploy(c *cluster, functions string, flags ...string) error {
	check(a.T, os.WriteFile(filepath.Join(a.dir, "covey.yaml"), []byte("app: "+a.name+"\nfunctions:\n"+functions), 0o600))
	_, err := a.covey(c, append([]string{"deploy", a.dir}, flags...)...)
	return err
}

func (a *taskApp) covey(c *cluster, args ...string) (string, error) {
	return covey(append(args, "--app", a.name, "--data-dir", c.nodes[0].dir)...)
}

func (a *taskApp) call(task string, order ledger.Order) *client.Call {
	body, _ := json.Marshal(order)
	name, qualifier, _ := strings.Cut(task, ":")
	return &client.Call{App: a.name, Function: name, Qualifier: qualifier, Body: body, ContentType: "application/json"}
}

func (a *taskApp) invoke(task string, order ledger.Order) (e ledger.Execution, _ error) {
	reply, err := a.api.Invoke(a.Context(), a.call(task, order))
	if err != nil {
		return e, err
	}
	return e, json.Unmarshal(reply.Body, &e)
}

func (a *taskApp) submit(task string, order ledger.Order, options client.AsyncOptions) string {
	a.Helper()
	accepted, err := a.api.Submit(a.Context(), a.call(task, order), options)
	check(a.T, err)
	return accepted.ID
}

// wait returns how a call has ended, and its execution if it has succeeded.
func (a *taskApp) wait(id string) (call *wire.Invocation, e ledger.Execution) {
	a.Helper()
	call, err := a.api.WaitResponse(a.Context(), a.name, id)
	check(a.T, err)
	if call.Status == wire.InvocationSucceeded {
		check(a.T, json.Unmarshal(call.Response, &e))
	}
	return call, e
}

func (a *taskApp) succeeds(id string) ledger.Execution {
	a.Helper()
	call, e := a.wait(id)
	if call.Status != wire.InvocationSucceeded {
		a.Fatalf("the call of %s is %s: %s", call.Function, call.Status, call.Reason)
	}
	return e
}

func (a *taskApp) refused(err error, want string) {
	a.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		a.Errorf("want an error with %q, got %v", want, err)
	}
}

var aNote = ledger.Order{Op: ledger.OpNote}

func TestTasks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	for name, test := range map[string]func(*taskApp, *cluster){
		"settings": tasksKeepTheirSettings, "names": tasksShareTheAppsNames, "moves": tasksMoveWithTheirCalls, "removals": removingATaskStops,
		"canaries": canariesFollowTheirTasks, "turns": tasksTakeTurns, "waits": waitingTasksStarveNoOther, "permissions": permissionsNameTasks,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newTaskApp(t, c, name), c)
		})
	}
}

func tasksKeepTheirSettings(a *taskApp, c *cluster) {
	check(a.T, a.tryDeploy(c, worker("worker", "taskDefaults: {attempts: 2, minBackoff: 10ms}, tasks: {tried: {attempts: 4}, plain: {triggers: {inbox: {queue: inbox}}}}",
		frame.Task{Name: "plain"}, frame.Task{Name: "tried", Attempts: 3}, frame.Task{Name: "brief", TimeoutMS: 200, Attempts: 1},
		frame.Task{Name: "long", Job: true}, frame.Task{Name: "ticks", Schedule: "rate(1 minute)"})))

	first := a.succeeds(a.submit("plain", aNote, client.AsyncOptions{}))
	slow := a.submit("plain", ledger.Order{HoldMS: 1500}, client.AsyncOptions{})
	if call, _ := a.wait(a.submit("brief", ledger.Order{HoldMS: 60_000}, client.AsyncOptions{})); !strings.Contains(call.Reason, "give task brief a higher timeout") {
		a.Errorf("the call that outlasts its task's timeout is %s: %s", call.Status, call.Reason)
	}
	if e := a.succeeds(slow); e.Attempt != 1 {
		a.Errorf("another task's timeout has cost a call an attempt: %+v", e)
	}
	if other, err := a.invoke("tried", aNote); err != nil || other.Instance != first.Instance || other.Function != "worker" {
		a.Errorf("two tasks have run as %+v and %+v: %v", first, other, err)
	}
	for task, want := range map[string]uint32{"plain": 2, "tried": 4} {
		if call, _ := a.wait(a.submit(task, ledger.Order{Op: ledger.OpFail}, client.AsyncOptions{})); call.Attempts != want || call.Function != task {
			a.Errorf("%s was tried %d times, as %s; want %d", task, call.Attempts, call.Function, want)
		}
	}

	jobs := []string{a.submit("long", ledger.Order{HoldMS: 2000}, client.AsyncOptions{}), a.submit("long", aNote, client.AsyncOptions{})}
	if one, two := a.succeeds(jobs[0]), a.succeeds(jobs[1]); one.Instance == first.Instance || two.Instance == first.Instance {
		a.Errorf("the jobs %+v and %+v have shared the instance of the other tasks", one, two)
	}
	_, err := a.invoke("long", aNote)
	a.refused(err, "--async")

	misfit, err := a.api.Submit(a.Context(), &client.Call{App: a.name, Function: "plain", Body: []byte(`{"email":"x"}`), ContentType: "application/json"}, client.AsyncOptions{})
	check(a.T, err)
	if call, _ := a.wait(misfit.ID); call.Attempts != 1 || !strings.Contains(call.Reason, `"email"`) {
		a.Errorf("an input that does not fit was tried %d times: %s", call.Attempts, call.Reason)
	}

	triggers, err := a.api.Triggers(a.Context(), a.name, "worker")
	check(a.T, err)
	if len(triggers) != 2 || triggers[0].Function != "plain" || triggers[1].Name != "ticks.schedule" {
		a.Errorf("the triggers are %+v", triggers)
	}
	_, err = a.covey(c, "queue", "send", "inbox", "-d", `{"op":"note"}`)
	check(a.T, err)
	testenv.Eventually(a.T, "each task has its own logs and counts", func() error {
		log, err := a.covey(c, "logs", "plain")
		history, statsErr := a.api.History(a.Context(), wire.HistoryQuery{App: a.name, Function: "tried"})
		if err = errors.Join(err, statsErr); err != nil {
			return err
		}
		const plainRuns = 5 // two that succeeded, two attempts and the message
		if strings.Count(log, "running plain") != plainRuns || strings.Count(log, "running") != plainRuns {
			return fmt.Errorf("the log of plain is:\n%s", log)
		}
		if len(history.Rows) != 1 || history.Rows[0].Calls != 5 || history.Rows[0].Errors != 4 || len(history.Groups) != 1 {
			return fmt.Errorf("the history of tried is %+v", history)
		}
		return nil
	})
}

func tasksShareTheAppsNames(a *taskApp, c *cluster) {
	mail := frame.Task{Name: "mail"}
	a.refused(a.tryDeploy(c, worker("one", "", mail)+worker("two", "", mail)), "belongs to function")
	a.refused(a.tryDeploy(c, worker("one", "", mail)+"  mail: {code: function}\n"), "belongs to function mail")
	a.refused(a.tryDeploy(c, worker("one", "", mail, mail)), `two tasks have the name "mail"`)
	a.refused(a.tryDeploy(c, worker("one", "tasks: {mial: {attempts: 1}}", mail)), `did you mean "mail"`)
	a.refused(a.tryDeploy(c, worker("one", "", frame.Task{Name: "mail", Schedule: "now and then"})), "task mail")
	a.refused(a.tryDeploy(c, worker("one", "", mail), "--no-check"), "only a start")
	check(a.T, a.tryDeploy(c, worker("one", "", mail)))
	_, err := a.invoke("one", aNote)
	a.refused(err, "such as mail")
	_, err = a.api.Submit(a.Context(), a.call("one", aNote), client.AsyncOptions{})
	a.refused(err, "such as mail")
}

func tasksMoveWithTheirCalls(a *taskApp, c *cluster) {
	const paused = "triggers: {calls: {async: true, paused: true}}"
	mail, other, third := frame.Task{Name: "mail"}, frame.Task{Name: "other"}, frame.Task{Name: "third"}
	check(a.T, a.tryDeploy(c, "  mail: {code: function, "+paused+"}\n"+worker("right", "", third)))
	waiting := a.submit("mail", aNote, client.AsyncOptions{})
	check(a.T, a.tryDeploy(c, worker("left", "tasks: {mail: {"+paused+"}}", mail, other)+worker("right", "", third)))

	pinned := a.submit("mail:1", aNote, client.AsyncOptions{})
	moved := worker("left", "", other) + worker("right", "tasks: {mail: {triggers: {calls: {async: true}}}}", mail, third)
	a.refused(a.tryDeploy(c, moved), "a waiting call names mail:1")
	check(a.T, a.api.CancelInvocation(a.Context(), a.name, pinned))
	check(a.T, a.tryDeploy(c, moved))
	if e := a.succeeds(waiting); e.Function != "right" {
		a.Errorf("the call has run in %s", e.Function)
	}
	for _, want := range []string{"left", "mail"} {
		_, err := a.covey(c, "rollback", "--yes")
		check(a.T, err)
		if e, err := a.invoke("mail", aNote); err != nil || e.Function != want {
			a.Errorf("after a rollback, the call has run in %q, want %s: %v", e.Function, want, err)
		}
	}
}

func removingATaskStops(a *taskApp, c *cluster) {
	stays, goes := frame.Task{Name: "stays"}, frame.Task{Name: "goes"}
	check(a.T, a.tryDeploy(c, worker("worker", "", stays)))
	check(a.T, a.tryDeploy(c, worker("worker", "", stays, goes)))
	id := a.submit("goes", aNote, client.AsyncOptions{Delay: testenv.Timeout * 100})
	a.refused(a.tryDeploy(c, worker("worker", "timeout: 9s", stays)), "async/goes (1 waiting")
	_, err := a.covey(c, "rollback")
	a.refused(err, "async/goes (1 waiting")
	_, err = a.covey(c, "rollback", "worker", "--to", "1")
	a.refused(err, "goes")
	check(a.T, a.api.CancelInvocation(a.Context(), a.name, id))
	check(a.T, a.tryDeploy(c, worker("worker", "", stays)))
	_, err = a.invoke("goes", aNote)
	a.refused(err, "goes")
}

func canariesFollowTheirTasks(a *taskApp, c *cluster) {
	check(a.T, a.tryDeploy(c, worker("worker", "", frame.Task{Name: "old"})))
	check(a.T, a.tryDeploy(c, worker("worker", "", frame.Task{Name: "new"}), "--keep-live"))
	_, err := a.api.PutAlias(a.Context(), a.name, "worker", "live", wire.AliasChange{Version: 1, Other: 2, OtherWeight: 0.5}, 0)
	check(a.T, err)
	for range 10 {
		for _, task := range []string{"old", "new"} {
			_, err := a.invoke(task, aNote)
			check(a.T, err)
			if e := a.succeeds(a.submit(task, aNote, client.AsyncOptions{})); e.Attempt != 1 {
				a.Errorf("%s has needed attempt %d", task, e.Attempt)
			}
		}
	}
}

// tasksTakeTurns lets all calls wait behind one that holds the only place.
func tasksTakeTurns(a *taskApp, c *cluster) {
	check(a.T, a.tryDeploy(c, worker("worker", "maxConcurrency: 1", frame.Task{Name: "gate"},
		frame.Task{Name: "bulk", Priority: "low"}, frame.Task{Name: "a"}, frame.Task{Name: "b", Attempts: 1}, frame.Task{Name: "urgent", Priority: "high"})))
	gate := a.submit("gate", ledger.Order{HoldMS: 29_000}, client.AsyncOptions{})
	testenv.Eventually(a.T, "the first call runs", func() error {
		log, err := a.covey(c, "logs", "gate")
		if !strings.Contains(log, "running gate") {
			return cmp.Or(err, errors.New("it has not begun"))
		}
		return nil
	})
	ids := map[string]string{}
	for _, task := range []string{"bulk", "a", "b", "urgent"} {
		for range 3 {
			ids[a.submit(task, ledger.Order{HoldMS: 250}, client.AsyncOptions{})] = task
		}
	}
	check(a.T, a.api.CancelInvocation(a.Context(), a.name, gate))
	order := make([]string, len(ids))
	var numbers []int64
	began := map[int64]string{}
	for id, task := range ids {
		e := a.succeeds(id)
		began[e.Number] = task
		numbers = append(numbers, e.Number)
	}
	slices.Sort(numbers)
	for i, n := range numbers {
		order[i] = began[n]
	}
	if got := strings.Join(order, " "); !slices.Contains([]string{"urgent urgent urgent a b a b a b bulk bulk bulk", "urgent urgent urgent b a b a b a bulk bulk bulk"}, got) {
		a.Errorf("the calls have begun in the order %s", got)
	}
}

func waitingTasksStarveNoOther(a *taskApp, c *cluster) {
	check(a.T, a.tryDeploy(c, worker("worker", "maxConcurrency: 2, taskDefaults: {attempts: 1}", frame.Task{Name: "parent", Priority: "high"}, frame.Task{Name: "child", Priority: "low"})))
	for _, op := range []string{ledger.OpAwait, ledger.OpNote} { // the second invokes
		var ids []string
		for range 6 {
			ids = append(ids, a.submit("parent", ledger.Order{Op: op, HoldMS: 300, Then: "child"}, client.AsyncOptions{}))
		}
		for _, id := range ids {
			a.succeeds(id)
		}
	}
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			if _, err := a.invoke("parent", ledger.Order{Op: ledger.OpAwait, HoldMS: 300, Then: "child"}); err != nil {
				a.Error(err)
			}
		})
	}
	callers.Wait()
}

func permissionsNameTasks(a *taskApp, c *cluster) {
	check(a.T, a.tryDeploy(c, worker("worker", "", frame.Task{Name: "allowed"}, frame.Task{Name: "denied"})+
		worker("front", "permissions: [{function/allowed: invoke}, {function/worker: invoke}]", frame.Task{Name: "asks"})))
	_, err := a.invoke("asks", ledger.Order{Then: "allowed"})
	check(a.T, err)
	_, err = a.invoke("asks", ledger.Order{Then: "denied"})
	a.refused(err, "function/denied")
}
