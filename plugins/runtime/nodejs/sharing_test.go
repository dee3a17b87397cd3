package nodejs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// pooled defines query, which runs callbacks in the async context of its first caller, as a
// pooled connection does.
const pooled = `
	const callbacks = [];
	let connection;
	function query(callback) {
		connection ??= setInterval(() => callbacks.shift()?.(), 1);
		callbacks.push(callback);
	}`

func wantUncaught(t *testing.T, err error, hint string) {
	t.Helper()
	f, ok := errors.AsType[*plugins.FunctionError](err)
	if !ok || !strings.Contains(f.Message, hint) || strings.Contains(f.Message+f.Stack, "secret") {
		t.Errorf("got %v, want %q and no secret", err, hint)
	}
}

func TestIntegrationErrorInPooledCallbackSparesTheCallThatConnected(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := start(t, js(pooled+`
		let finish;
		exports.handler = async (fail) => {
			if (!fail) return new Promise((resolve) => query(() => { finish = resolve; }));
			while (!finish) await new Promise((r) => setTimeout(r, 1));
			return new Promise(() => query(() => { setTimeout(finish); throw new Error('secret'); }));
		};`))
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if _, _, err := i.invoke(t, plugins.Call{Body: []byte("false")}); err != nil {
			t.Errorf("the call that connected got %v", err)
		}
	})
	failing := plugins.Call{Body: []byte("true")}
	failing.Remaining = 100 * time.Millisecond // only the runtime acts on it
	_, _, err := i.invoke(t, failing)
	wantUncaught(t, err, "shared with other calls")
}

func TestIntegrationErrorInPooledCallbackFailsTheOnlyCall(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := start(t, js(pooled+`
		exports.handler = (fail, context, done) => query(() => { if (fail) throw new Error('secret'); done(); });`))
	if _, _, err := i.invoke(t, plugins.Call{Body: []byte("false")}); err != nil {
		t.Fatal(err)
	}
	_, _, err := i.invoke(t, plugins.Call{Body: []byte("true")})
	wantUncaught(t, err, "earlier call")
}

func TestIntegrationHostCallsTakeNoDeadlineFromTheAsyncContext(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := prewarm(t, plugins.ConnConfig{Host: func(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		return &plugins.HostReply{Body: fmt.Append(nil, call.Remaining > 0)}, nil
	}})
	i.load(t, plugins.Setup{Code: writeDir(t, js(pooled+`
		const { invoke, table } = require('covey');
		const ask = async (context) => [await invoke('f'), (await table('t').get('k')).text(), await context.invoke('f')].join();
		exports.handler = (first, context) => new Promise((resolve) => query(() => resolve(first ? context.cancel() : ask(context))));`))})
	if _, _, err := i.invoke(t, plugins.Call{Body: []byte("true")}); err != nil {
		t.Fatal(err)
	}
	if _, body, err := i.invoke(t, plugins.Call{Body: []byte("false")}); err != nil || string(body) != "false,false,true" {
		t.Errorf("which host calls had a deadline: %s, %v", body, err)
	}
}
