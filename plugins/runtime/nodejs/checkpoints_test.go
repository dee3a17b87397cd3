package nodejs_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

const durableEvent = `{"DurableExecutionArn":"a:b/c","CheckpointToken":"first"}`

func startDurable(t *testing.T, endpoint string, host plugins.HostHandler, code string) *instance {
	i := prewarm(t, plugins.ConnConfig{Host: host})
	setup := plugins.Setup{Code: writeDir(t, js(code))}
	for name, value := range map[string]string{
		"COVEY_DURABLE": "1", "AWS_ENDPOINT_URL": endpoint, "AWS_REGION": "here", "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
	} {
		setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: value})
	}
	i.load(t, setup)
	return i
}

func TestIntegrationCheckpointsReachAnOlderNodeOverHTTP(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	requests := make(chan string, 2) // one on each path
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- string(body)
		_, _ = io.WriteString(w, `{"NewExecutionState":{"Operations":[{"WaitDetails":{"ScheduledEndTimestamp":1.001}}]}}`)
	}))
	defer api.Close()
	older := func(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		requests <- string(call.Body)
		return nil, &frame.Failure{Kind: frame.KindPlatform, Type: frame.ErrorUnknownOperation}
	}
	i := startDurable(t, api.URL, older, `exports.handler = (event) => event.durableExecutionClient.checkpoint({ ...event })`)
	_, body, err := i.invoke(t, plugins.Call{Body: []byte(durableEvent)})
	if err != nil || !strings.Contains(string(body), "1970-01-01T00:00:01.001Z") {
		t.Fatalf("got %s, %v", body, err)
	}
	if first, second := <-requests, <-requests; first != second || !strings.Contains(first, "ClientToken") {
		t.Errorf("the socket got %s, and the API %s", first, second)
	}
}

func TestIntegrationAnSDKThatWantsAnotherClientGetsThePlainEvent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := startDurable(t, "http://unused.invalid", nil, `exports.handler = (event) => [event, 'durableExecutionClient' in event, event.durableExecutionClient?.newMethod]`)
	for _, hasClient := range []string{"true", "false"} {
		want := "[" + durableEvent + "," + hasClient + ",null]"
		if _, body, err := i.invoke(t, plugins.Call{Body: []byte(durableEvent)}); err != nil || string(body) != want {
			t.Errorf("got %s, %v; want %s", body, err, want)
		}
	}
}

func TestIntegrationTheSDKCanPauseThroughCoveysClient(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	requests := make(chan string, 3) // the client may try three times
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Method + " " + r.URL.EscapedPath() + " " + string(body)
		w.WriteHeader(http.StatusAccepted)
	}))
	defer api.Close()
	i := startDurable(t, api.URL, nil, `exports.handler = ({ durableExecutionClient, DurableExecutionArn }) => durableExecutionClient.pauseExecution({ DurableExecutionArn, Reason: 'why' })`)
	if _, _, err := i.invoke(t, plugins.Call{Body: []byte(durableEvent)}); err != nil {
		t.Fatal(err)
	}
	if got := <-requests; got != `POST /2025-12-01/durable-executions/a%3Ab%2Fc/pause {"Reason":"why"}` {
		t.Errorf("the API got %s", got)
	}
}

func TestIntegrationAHoldStopsNewOperationsUnderEitherNameOfTheirMethod(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	i := startDurable(t, "http://unused.invalid", nil, `exports.handler = () => {
	const operations = {};
	operations['covey-hold'] = { SubType: 'CoveyHold' };
	const sdk = {
		withDurableModeManagement(work) { return work(); },
		step() { return this.withDurableModeManagement(() => operations.next); },
		stepInternal() { return this.withDurableModeManagement(() => operations.next); },
		waitForCondition() { return this.withDurableModeManagement(() => operations.next); },
		waitForConditionInternal() { return this.withDurableModeManagement(() => operations.next); },
		waitInternal() { return this.withDurableModeManagement(() => operations.next); },
	};
	return Object.keys(sdk).slice(1).filter((name) => sdk[name]()?.Status === 'PENDING').join();
}`)
	const want = "step,stepInternal,waitForCondition,waitForConditionInternal"
	if _, body, err := i.invoke(t, plugins.Call{Body: []byte(durableEvent)}); err != nil || string(body) != want {
		t.Errorf("held %s, %v; want %s", body, err, want)
	}
}
