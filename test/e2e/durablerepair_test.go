package e2e

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/testenv"
)

// orders is how many fail in each language.
const orders = 50

func TestIntegrationFailedOrdersFinishAfterAFix(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flags := map[string]string{"python": sdkFlags(t, "python"), "nodejs": sdkFlags(t, "nodejs")}
	witness := &durabletest.Witness{}
	server := httptest.NewServer(witness)
	t.Cleanup(server.Close)
	c := sdkCluster{newCluster(t, 3), witness}
	o := operator{t, c.nodes[0].dir}
	o.do("app limits default --private-network %s", server.Listener.Addr())
	for _, language := range durableLanguages {
		dir := folder(t, "covey.yaml", fmt.Sprintf(
			"handler: order.handler\ntriggers: {%s: {queue: %[1]s, format: raw, onFailure: queue/%[1]s-failed, onSuccess: queue/%[1]s-done}}", language))
		shell(t, `cp testdata/durable/$1/order.* "$2"`, language, dir)
		c.repairOrders(t, language, func(release string) {
			o.do("deploy %s %s %s --no-check --max-instances 3 --set network=%s --env %s=%s --env RELEASE=%s",
				language, dir, flags[language], server.Listener.Addr(), durabletest.WitnessVariable, server.URL, release)
		})
	}
	c.restartDuringSteps(t)
	c.expectSingleRuns(t)
}

func TestIntegrationRuntimesHoldSteps(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flags := map[string]string{"python": sdkFlags(t, "python"), "nodejs": sdkFlags(t, "nodejs")}
	witness := &durabletest.Witness{}
	server := httptest.NewServer(witness)
	t.Cleanup(server.Close)
	c := sdkCluster{newCluster(t, 1), witness}
	o, l := operator{t, c.nodes[0].dir}, c.lambda(t)
	o.do("app limits default --private-network %s", server.Listener.Addr())
	for _, language := range durableLanguages {
		dir := folder(t, "covey.yaml", "handler: order.handler")
		shell(t, `cp testdata/durable/$1/order.* "$2"`, language, dir)
		for _, runtime := range []string{"lambda", language} {
			function := language + "-" + runtime
			deploy := func(release string) {
				o.do("deploy %s %s %s --runtime %s --no-check --max-instances 1 --set network=%s --env %s=%s --env RELEASE=%s",
					function, dir, flags[language], runtime, server.Listener.Addr(), durabletest.WitnessVariable, server.URL, release)
			}
			deploy("bug")
			arn := l.start(function, "nested", map[string]any{"name": function, "nested": true})
			l.awaitStatus(arn, "FAILED", "")
			l.awaitStatus(l.start(function, "subtle", map[string]any{"name": function + "-subtle", "nested": true, "subtle": true}), "FAILED", "")
			deploy("misfit")
			o.expect(false, "version 2 cannot replay", "execution resume %s subtle", function)
			o.expect(false, "version 2 cannot replay", "execution resume %s nested", function)
			deploy("fixed")
			o.do("execution resume %s nested", function)
			l.awaitStatus(arn, "SUCCEEDED", "1")
			c.pauseMap(t, function, "NESTED")
			c.pauseMap(t, function, "FLAT")
		}
	}
	c.expectSingleRuns(t)
}

// pauseMap pauses a map while two of its steps run, and lets them end one after the other.
func (c sdkCluster) pauseMap(t *testing.T, function, nesting string) {
	o, l, name := operator{t, c.nodes[0].dir}, c.lambda(t), function+"-"+nesting
	releaseA, releaseB := c.witness.Hold(name, "a"), c.witness.Hold(name, "b")
	defer releaseA()
	defer releaseB()
	arn := l.start(function, name, map[string]any{"name": name, "items": []string{"a", "b", "c", "d"}, "nesting": nesting})
	c.awaitRun(t, name, "a")
	c.awaitRun(t, name, "b")
	o.do("execution pause %s %s", function, name)
	releaseA()
	testenv.Within(t, executionTime, "the charge and the first item have ended", func() error {
		var history struct{ Events []struct{ EventType string } }
		err := l.Do(t.Context(), "GET", durabletest.Path(arn)+"/history", nil, &history)
		if err == nil && strings.Count(fmt.Sprint(history), "StepSucceeded") < 2 {
			err = fmt.Errorf("%v", history)
		}
		return err
	})
	releaseB()
	l.awaitStatus(arn, "PAUSED", "")
	if len(c.witness.Runs(name, "c")) > 0 {
		t.Errorf("%s began a step after its pause", name)
	}
	o.do("execution resume %s %s", function, name)
	l.awaitStatus(arn, "SUCCEEDED", "1")
	c.awaitRun(t, name, "c")
	c.awaitRun(t, name, "d")
}

// expectSingleRuns fails if a step ran twice, or if one of the refused release ran at all.
func (c sdkCluster) expectSingleRuns(t *testing.T) {
	for _, n := range c.witness.Notes() {
		if runs := len(c.witness.Runs(n.Execution, n.Step)); runs > 1 || n.Step == "check" {
			t.Errorf("the step %s of %s ran %d times", n.Step, n.Execution, runs)
		}
	}
}

func (c sdkCluster) repairOrders(t *testing.T, function string, deploy func(release string)) {
	o, l := operator{t, c.nodes[0].dir}, c.lambda(t)
	deploy("bug")
	open := function + "-open"
	arn := l.start(function, open, map[string]any{"name": open, "approvers": []string{"ada", "bob"}})
	var events []wire.Publication
	for i := range orders {
		events = append(events, wire.Publication{Event: wire.Event{ContentType: "application/json", Text: fmt.Sprintf(`{"name":"%s-%d"}`, function, i)}})
	}
	_, err := c.client().Publish(t.Context(), "default", "queue", function, events...)
	check(t, err)
	c.awaitRecords(t, function+"-failed")
	o.expect(true, fmt.Sprintf("%d executions of default/%s have failed", orders, function), "status")
	testenv.Until(t, "the alert's metric counts them", func() bool {
		return strings.Contains(c.metricsText(), fmt.Sprintf(`queue="run/default/%s",state="dead"} %d`, function, orders))
	})
	o.expect(true, "zip", "dlq list run/%s", function)

	deploy("misfit")
	failed, err := c.client().Executions(t.Context(), "default", wire.ExecutionQuery{Function: function, Status: "failed"})
	check(t, err)
	callbacks := []string{c.awaitRun(t, open, "ada"), c.awaitRun(t, open, "bob")}
	for _, name := range []string{open, failed.Items[0].Name} {
		o.expect(false, "stays on version 1, because version 2 cannot replay", "execution resume %s %s --version live", function, name)
	}

	deploy("fixed")
	o.do("execution resume %s --open --version live", function)
	o.do(map[string]string{"nodejs": "execution resume %s --status failed", "python": "dlq redrive run/%s"}[function], function)
	for _, id := range callbacks {
		check(t, l.Answer(l.bounded(), id, "succeed", 1))
	}
	l.awaitStatus(arn, "SUCCEEDED", "1")
	c.awaitRecords(t, function+"-done")
	if left := o.do("dlq list"); strings.Contains(left, function) {
		t.Errorf("dead letters remain:\n%s", left)
	}
	for i := range orders {
		c.awaitRun(t, fmt.Sprint(function, "-", i), "ship")
	}
}

// awaitRecords waits until a queue has one message for each order.
func (c sdkCluster) awaitRecords(t *testing.T, queue string) {
	cl := c.client()
	testenv.Within(t, executionTime, queue+" has a record for each order", func() error {
		backlog, err := cl.Backlog(t.Context(), "default")
		if err == nil && !slices.ContainsFunc(backlog.Queues, func(q wire.QueueStatus) bool { return q.Name == queue && q.Ready == orders }) {
			err = fmt.Errorf("%+v", backlog.Queues)
		}
		return err
	})
}

// restartDuringSteps restarts each node while executions run more steps than a node would wait for.
func (c sdkCluster) restartDuringSteps(t *testing.T) {
	l := c.lambda(t)
	for _, function := range durableLanguages {
		l.start(function, "long", map[string]any{"name": function, "steps": 10_000})
	}
	progress := func() {
		for _, function := range durableLanguages {
			steps := len(slices.DeleteFunc(c.witness.Notes(), func(n durabletest.Note) bool { return n.Execution != function }))
			c.awaitRun(t, function, fmt.Sprint("step ", steps+2))
		}
	}
	for _, n := range c.nodes {
		progress()
		c.awaitTolerance(c.nodes[0], 1)
		n.stop()
		n.start()
	}
	progress()
	for _, function := range durableLanguages {
		operator{t, c.nodes[0].dir}.do("execution stop %s --open --yes", function)
	}
}
