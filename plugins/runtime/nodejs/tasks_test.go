package nodejs_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/node"
	"github.com/covey-dev/covey/test/testenv"
)

// startTasks runs a function with tasks.
func startTasks(t testing.TB, handler, code string, cfg plugins.ConnConfig) *instance {
	t.Helper()
	i := prewarm(t, cfg)
	i.load(t, plugins.Setup{Code: code, Handler: handler})
	return i
}

func taskCall(task, payload string) plugins.Call {
	call := plugins.Call{Body: []byte(payload)}
	call.Task = task
	return call
}

func (i *instance) wantResult(t *testing.T, call plugins.Call, want string) {
	t.Helper()
	if _, body, err := i.invoke(t, call); err != nil || string(body) != want {
		t.Errorf("%s(%s): got %s, %v, want %s", call.Task, call.Body, body, err, want)
	}
}

func (i *instance) wantFailure(t *testing.T, call plugins.Call, errorType, text string) *plugins.FunctionError {
	t.Helper()
	_, _, err := i.invoke(t, call)
	f, ok := errors.AsType[*plugins.FunctionError](err)
	if !ok || f.Type != errorType || !strings.Contains(f.Message, text) {
		t.Fatalf("%s(%s): got %v, want %s with %q", call.Task, call.Body, err, errorType, text)
	}
	return f
}

func TestIntegrationTasksOfEveryCopyOfTheSDKAreServed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	code := writeDir(t, map[string]string{
		"db.js": `globalThis.loads = (globalThis.loads ?? 0) + 1;`,
		"mail.mjs": `import { task } from 'covey'; import './db.js';
			task('mail', async (to, context) => ({ to, task: context.task, loads }));
			task('tidy', ({ days = 7 } = {}) => days);`,
		"images/index.js": `require('../db.js');
			require('covey').task('resize', ({ width }) => [width, require.resolve('covey').includes('images')]);`,
	})
	if err := os.CopyFS(filepath.Join(code, "images/node_modules"), node.Files()); err != nil {
		t.Fatal(err)
	}
	i := startTasks(t, "tasks:mail,images", code, plugins.ConnConfig{})
	i.wantResult(t, taskCall("mail", `"ann"`), `{"to":"ann","task":"mail","loads":1}`)
	i.wantResult(t, taskCall("resize", `{"width": 3}`), `[3,true]`)
	i.wantResult(t, taskCall("tidy", ""), "7")
	scheduled := taskCall("tidy", "null")
	scheduled.Attributes = frame.Attributes{{Name: "scheduled", Value: "2027-01-01T00:00:00Z"}}
	i.wantResult(t, scheduled, "7")
	i.wantFailure(t, taskCall("absent", "1"), frame.ErrorUnknownTask, "mail, tidy, resize")
	if f := i.wantFailure(t, taskCall("mail", "{"), "InvalidInput", "task mail"); !f.Final {
		t.Error("a payload that is no JSON would be retried")
	}
}

func TestIntegrationNodeLearnsEverySettingOfATask(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := startTasks(t, "tasks", writeDir(t, map[string]string{"tasks.js": `const { task } = require('covey');
		task('plain', () => {});
		task('full', {
			timeout: 1, attempts: 2, minBackoff: 3, maxBackoff: 4, maxAge: 5, rate: 0.5, maxConcurrency: 6, groupRate: 0.25, groupMaxConcurrency: 7,
			priority: 'low', job: true, schedule: '0 3 * * *', zone: 'UTC',
		}, () => {});`}), plugins.ConnConfig{})
	if _, err := i.conn.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := []frame.Task{{Name: "plain"}, {
		Name: "full", TimeoutMS: 1, Attempts: 2, MinBackoffMS: 3, MaxBackoffMS: 4, MaxAgeMS: 5, Rate: 0.5, MaxConcurrency: 6, GroupRate: 0.25, GroupMaxConcurrency: 7,
		Priority: "low", Job: true, Schedule: "0 3 * * *", Zone: "UTC",
	}}
	var got []frame.Task
	if err := json.Unmarshal(i.conn.Tasks(), &got); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %s, %v", i.conn.Tasks(), err)
	}
}

func TestIntegrationStartOfTasksFails(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const declare = `require('covey').task('mail', () => {});`
	for _, c := range []struct {
		name, handler string
		files         map[string]string
		want          string
	}{
		{"no file", "tasks", js(declare), "tasks/index"},
		{"no task", "tasks", map[string]string{"tasks/index.cjs": ""}, "no task is declared in tasks/index.cjs"},
		{"one name twice", "tasks:a,b", map[string]string{"a.js": declare, "b.js": declare}, `"mail" is declared twice`},
		{"a wrong setting", "tasks", map[string]string{"tasks.js": `require('covey').task('mail', { timeout: '1m' }, () => {});`}, "timeout must be"},
		{"outside the code", "tasks:../a", js(declare), "not a module of the function"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			i := startTasks(t, c.handler, writeDir(t, c.files), plugins.ConnConfig{})
			if _, err := i.conn.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestIntegrationTaskOutlivesTheTroublesOfAnother(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	began := make(chan struct{})
	i := startTasks(t, "tasks", writeDir(t, map[string]string{
		"tasks.js": `
		const { progress, task } = require('covey');
		let finish;
		task('patient', () => new Promise((resolve) => { finish = resolve; progress(1); }));
		task('stoppable', (_, { signal }) => new Promise((_, reject) => { signal.onabort = () => reject(signal.reason); progress(1); }));
		task('careless', () => new Promise((resolve) => setTimeout(() => { setTimeout(finish, 1, 'done'); setTimeout(resolve); throw new Error('oops'); })));`,
	}), plugins.ConnConfig{Host: func(context.Context, *plugins.HostCall) (*plugins.HostReply, error) {
		began <- struct{}{}
		return &plugins.HostReply{}, nil
	}})
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { i.wantResult(t, taskCall("patient", ""), "done") })
	<-began

	ctx, cancel := context.WithCancel(t.Context())
	wg.Go(func() {
		if _, err := i.conn.Invoke(ctx, new(taskCall("stoppable", ""))); err == nil {
			t.Error("a cancelled call has succeeded")
		}
	})
	<-began
	cancel()

	late := taskCall("stoppable", "")
	late.Remaining = time.Millisecond // only the runtime acts on it
	wg.Go(func() { <-began })
	i.wantFailure(t, late, "TimeoutError", "deadline")
	i.wantResult(t, taskCall("careless", ""), "null")
}
