package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// durableLanguages names the folders in testdata/durable, and the functions deployed from them.
var durableLanguages = []string{"python", "nodejs"}

// durableResults holds the result of each case, in either language.
var durableResults = map[string]string{
	"step":      `"héllo"`,
	"retry":     `[2,"failed: declined"]`,
	"wait":      `"héllo"`,
	"child":     `["héllo"]`,
	"callback":  `"42"`,
	"rejected":  `"failed: out of stock"`,
	"timeouts":  `[true,true]`,
	"submitter": `"42"`,
	"invoke":    `[7,"héllo"]`,
	"condition": `20`,
	"parallel":  `["héllo",20,3]`,
	"map":       `[1,4,9]`,
	"large":     `[800000,true]`,
}

// sdkFlags returns the flags that deploy a handler with AWS's SDK, which is installed on the machine.
func sdkFlags(t *testing.T, language string) string {
	testenv.Root(t)
	const flags = "--set durable=true --runtime lambda --set startTimeout=2m --timeout 10m --env "
	if language == "python" {
		return flags + "PYTHONPATH=" + testenv.Dependency(t, "durable-python")
	}
	return flags + "NODE_PATH=" + testenv.Dependency(t, "durable-node") + "/node_modules"
}

// sdkCluster runs the handlers of testdata/durable.
type sdkCluster struct {
	*cluster
	witness *durabletest.Witness
}

func TestIntegrationDurableSDKs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flags := map[string]string{"python": sdkFlags(t, "python"), "nodejs": sdkFlags(t, "nodejs")}
	witness := &durabletest.Witness{}
	server := httptest.NewServer(witness)
	t.Cleanup(server.Close)
	c := sdkCluster{newCluster(t, 3), witness}
	deploy := func(name, language, manifest string) {
		dir := folder(t, "covey.yaml", "handler: app.handler\n"+manifest)
		shell(t, `cp testdata/durable/$1/app.* "$2"`, language, dir)
		operator{t, c.nodes[0].dir}.do("deploy %s %s %s --no-check --max-instances 3 --set network=%s --env %s=%s",
			name, dir, flags[language], server.Listener.Addr(), durabletest.WitnessVariable, server.URL)
	}
	nodetest.Deploy(t, c.client(), "echo", builtExample("echo"), wire.FunctionSpec{})
	operator{t, c.nodes[0].dir}.do("app limits default --private-network %s", server.Listener.Addr())
	deploy("powerless", "python", "permissions: []")
	for _, language := range durableLanguages {
		deploy(language, language, "")
	}

	t.Run("calm", func(t *testing.T) { c.runCases(t, "calm", nil) })
	t.Run("pause", c.pauseAndResume)
	t.Run("refusals", func(t *testing.T) {
		l := c.lambda(t)
		l.expectCase(l.bounded(), "powerless", "denied", "denied", "["+strings.Repeat(`"AccessDeniedException",`, 3)+"true,true]")
	})
	for _, role := range []string{"leader", "runner", "entry"} {
		c.awaitHealthy(3, formTime)
		c.awaitTolerance(c.nodes[0], 1)
		c.runCases(t, role, func() *node { return c.nodeWithRole(role) })
	}
	summary, err := durabletest.CheckSteps(witness.Notes())
	t.Log(summary)
	check(t, err)
}

func caseInput(name, which string) map[string]string {
	in := map[string]string{"name": name, "case": which}
	if which == "large" {
		in["text"] = strings.Repeat("0123456789", 20_000)
	}
	return in
}

// expectCase calls a case synchronously. If the node dies, the client repeats the call on another.
func (l lambdaAPI) expectCase(ctx context.Context, function, name, which, want string) {
	body, err := l.Run(ctx, function, name, caseInput(name, which))
	var result any
	if err == nil {
		err = json.Unmarshal(body, &result)
	}
	if got, _ := json.Marshal(result); err != nil || string(got) != want { // the SDKs differ in spaces and escapes
		l.t.Errorf("%s returned %.2000s, %v; want %s", name, body, err, want)
	}
}

// awaitRun waits until the body of a step has run, and returns the detail of its newest note.
func (c sdkCluster) awaitRun(t testing.TB, execution, step string) string {
	t.Helper()
	var runs []durabletest.Note
	testenv.Within(t, executionTime, execution, func() error {
		if runs = c.witness.Runs(execution, step); len(runs) == 0 {
			return fmt.Errorf("the step %s has not run", step)
		}
		return nil
	})
	return runs[len(runs)-1].Detail
}

// runCases runs all cases at once through the first node. Unless victim is nil, it kills a node meanwhile:
// in each language, one execution is then inside a step, one waits for a callback, and the others are anywhere.
func (c sdkCluster) runCases(t *testing.T, round string, victim func() *node) {
	var calls sync.WaitGroup
	defer calls.Wait()
	l := c.lambda(t)
	ctx, cancel := context.WithCancel(l.bounded())
	defer cancel()
	begin := func(language, which string) {
		calls.Go(func() { l.expectCase(ctx, language, round+"-"+language+"-"+which, which, durableResults[which]) })
	}
	// An invocation may queue behind a held step, so nothing else is awaited while one is held.
	for _, language := range durableLanguages {
		begin(language, "callback")
	}
	for _, language := range durableLanguages {
		c.awaitRun(t, round+"-"+language+"-callback", "submit")
	}
	var releases []func()
	for _, language := range durableLanguages {
		releases = append(releases, c.witness.Hold(round+"-"+language+"-step", "middle"))
		t.Cleanup(releases[len(releases)-1])
		for which := range durableResults {
			if which != "callback" {
				begin(language, which)
			}
		}
	}
	var killed *node
	if victim != nil {
		for _, language := range durableLanguages {
			c.awaitRun(t, round+"-"+language+"-step", "middle")
		}
		killed = victim()
		killed.kill()
		t.Logf("killed %s as the %s", killed.name, round)
	}
	for _, release := range releases {
		release()
	}
	for _, language := range durableLanguages {
		check(t, l.Answer(ctx, c.awaitRun(t, round+"-"+language+"-callback", "submit"), "heartbeat", nil))
	}
	if killed != nil { // the heartbeats have shown that the others go on without it
		killed.start()
	}
	for _, language := range durableLanguages {
		id := func(which string) string { return c.awaitRun(t, round+"-"+language+"-"+which, "submit") }
		check(t, l.Answer(ctx, id("callback"), "succeed", 42), l.Answer(ctx, id("submitter"), "succeed", 42),
			l.Answer(ctx, id("rejected"), "fail", map[string]string{"ErrorMessage": "out of stock"}))
	}
	calls.Wait()
}

// nodeWithRole returns the events leader, the node that runs the round's held step, or the entry node.
func (c sdkCluster) nodeWithRole(role string) *node {
	var found int
	testenv.Until(c.t, "a node is the "+role, func() bool {
		found = slices.IndexFunc(c.nodes, func(n *node) bool {
			switch role {
			case "leader":
				s, err := c.status(n)
				return err == nil && slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Name == "events" && g.Leader == s.Node })
			case "runner": // an instance's endpoint has the port of its node
				_, port, _ := strings.Cut(n.api, ":")
				return strings.HasSuffix(c.awaitRun(c.t, "runner-python-step", "middle"), ":"+port)
			}
			return true
		})
		return found >= 0
	})
	return c.nodes[found]
}

// pauseAndResume pauses an invocation inside a step. The SDK must stop at its next checkpoint.
func (c sdkCluster) pauseAndResume(t *testing.T) {
	l := c.lambda(t)
	for _, language := range durableLanguages {
		name := "pause-" + language
		release := c.witness.Hold(name, "first")
		t.Cleanup(release)
		arn := l.start(language, name, caseInput(name, "step"))
		c.awaitRun(t, name, "first")
		check(t, l.Do(l.bounded(), "POST", durabletest.Path(arn)+"/pause", nil, nil))
		release()
		l.awaitStatus(arn, "PAUSED", "")
		for _, n := range c.witness.Notes() {
			if n.Execution == name && n.Step != "first" {
				t.Errorf("it went on while it was paused: %+v", n)
			}
		}
		check(t, l.Do(l.bounded(), "POST", durabletest.Path(arn)+"/resume", nil, nil))
		l.expectCase(l.bounded(), language, name, "step", durableResults["step"])
	}
}
