package e2e

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/node/client/wire"
	valuestep "github.com/covey-dev/covey/test/fixtures/values/step"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// sentValues is what each client sends. Those of the kinds text, bytes and json must arrive everywhere.
var sentValues = []struct{ kind, text string }{
	{"text", "Jürgen 🐦"},
	{"text", ""},
	{"text", "123"},
	{"text", `{"a":1}`},
	{"text", "\uFEFF\"quoted\"\n"},
	{"bytes", "00ff80"},
	{"bytes", ""},
	{"bytes", hex.EncodeToString([]byte(`{"a":1}`))},
	{"json", "null"},
	{"json", "false"},
	{"json", "0"},
	{"json", "-2.5"},
	{"json", "9007199254740991"},
	{"json", "[]"},
	{"json", `{"1":{"id":"9007199254740993"},"b":[null,"",{}]}`},
	{"integer", "9007199254740993"},
	{"set", ""},
	{"map", ""},
	{"nan", ""},
	{"nested", ""},
}

const refusedByClient = "error in the client: "

// wantedOutcome returns a step's outcome, or the start of it if that is an error. It is "" if the client's language cannot express the step.
func wantedOutcome(language string, s valuestep.Step) string {
	runtime, role, _ := strings.Cut(s.Target, "-")
	switch s.Kind {
	case "text", "json", "bytes":
		return s.Kind + " " + s.Text
	case "integer":
		switch {
		case language == "nodejs": // a BigInt
			return refusedByClient
		case s.Way != "item" && runtime != "python":
			return "error InvalidInput: "
		case language == "go" && role != "describe": // it decodes into an any
			return refusedByClient
		}
		return "json " + s.Text
	}
	if language == "go" && s.Kind != "nan" { // encoding/json's conversions apply
		return ""
	}
	return refusedByClient
}

// valueSteps returns a client's steps, and what each must give.
func valueSteps(language string, inside bool) (steps []valuestep.Step, wants []string) {
	add := func(s valuestep.Step, want string) {
		if want != "" {
			steps = append(steps, s)
			wants = append(wants, want)
		}
	}
	for _, v := range sentValues {
		item := valuestep.Step{Way: "item", Target: fmt.Sprint(language, inside), Kind: v.kind, Text: v.text}
		add(item, wantedOutcome(language, item))
		for _, way := range []string{"invoke", "submit", "bulk"} {
			for _, target := range []string{"python-describe", "python-echo", "nodejs-describe", "nodejs-echo", "go-describe", "go-echo"} {
				s := valuestep.Step{Way: way, Target: target, Kind: v.kind, Text: v.text}
				add(s, wantedOutcome(language, s))
			}
		}
	}
	for kind, name := range map[string]string{"table": "notes", "bucket": "files"} {
		add(valuestep.Step{Way: "get", Kind: kind, Target: name}, "nothing")
		add(valuestep.Step{Way: "get", Kind: kind, Target: "misspelled"}, "error InvalidRequest: ")
	}
	if language == "nodejs" {
		for _, name := range []string{"invoke", "submit", "each", "put", "wait"} {
			add(valuestep.Step{Way: "mistake", Target: "option of " + name}, refusedByClient+"there is no option")
		}
		add(valuestep.Step{Way: "mistake", Target: "rounded result"}, refusedByClient+"the JSON has an integer beyond")
		add(valuestep.Step{Way: "mistake", Target: "rounded item"}, refusedByClient+"the JSON has an integer beyond")
		add(valuestep.Step{Way: "mistake", Target: "half of a pair"}, refusedByClient+"the string has half")
	}
	return steps, wants
}

func TestIntegrationValuesArriveAsSent(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "go,python,nodejs"} })
	c.awaitHealthy(1, formTime)
	c.covey("deploy", "--yes", "testdata/values", "--data-dir", c.nodes[0].dir)
	programs := t.TempDir()
	check(t, testenv.Build(programs, "test/fixtures/values"))
	for _, name := range []string{"go-describe", "go-echo", "go-client"} {
		nodetest.Deploy(t, c.client(), name, filepath.Join(programs, "values"), wire.FunctionSpec{TimeoutMS: 300_000})
	}

	for _, language := range []string{"python", "nodejs", "go"} {
		for place, inside := range map[string]bool{"inside": true, "outside": false} {
			t.Run(language+" "+place, func(t *testing.T) {
				t.Parallel()
				steps, wants := valueSteps(language, inside)
				got := c.performValueSteps(t, language, inside, steps)
				if len(got) != len(wants) {
					t.Fatalf("got %d outcomes of %d steps", len(got), len(wants))
				}
				for i, want := range wants {
					failsAsWanted := strings.HasPrefix(want, "error ") && strings.HasPrefix(got[i], want)
					if got[i] != want && !failsAsWanted {
						t.Errorf("%q: got %q, want %q", steps[i], got[i], want)
					}
				}
			})
		}
	}
	t.Run("byte order mark", func(t *testing.T) {
		files := folder(t, "order.json", "\uFEFF"+`{"id":7}`)
		for _, runtime := range []string{"python", "nodejs", "go"} {
			if out := c.covey("map", runtime+"-describe", files, "--data-dir", c.nodes[0].dir); !strings.Contains(out, `json {\"id\":7}`) {
				t.Errorf("%s got %s", runtime, out)
			}
		}
	})
}

func (c *cluster) performValueSteps(t *testing.T, language string, inside bool, steps []valuestep.Step) (outcomes []string) {
	input, err := json.Marshal(steps)
	check(t, err)
	var output []byte
	switch {
	case inside:
		reply, err := c.client().Invoke(t.Context(), &client.Call{Function: language + "-client", Body: input})
		check(t, err)
		output = reply.Body
	case language == "go":
		cl := c.caller()
		for _, s := range steps {
			outcomes = append(outcomes, goOutcome(performInGo(t.Context(), cl, s)))
		}
		return outcomes
	default:
		cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-B", "testdata/values/python/values.py")
		if language == "nodejs" {
			cmd = exec.CommandContext(t.Context(), testenv.Program(t, "node"), "testdata/values/node/values.js")
		}
		cmd.Env = []string{
			"COVEY_ADDR=https://" + c.nodes[0].api, "COVEY_TOKEN=" + c.token,
			"PYTHONPATH=../../plugins/sdk/python:" + testenv.Dependency(t, "client-python"), "NODE_PATH=../../plugins/sdk/node",
		}
		cmd.Stdin = bytes.NewReader(input)
		cmd.Stderr = t.Output()
		output, err = cmd.Output()
		check(t, err)
	}
	check(t, json.Unmarshal(output, &outcomes))
	return outcomes
}

func goOutcome(outcome string, err error) string {
	if typed, ok := errors.AsType[*caller.Error](err); ok {
		return "error " + typed.Error()
	}
	switch {
	case errors.Is(err, caller.ErrNotFound):
		return "nothing"
	case errors.Is(err, caller.ErrInvalid):
		return "error InvalidRequest: " + err.Error()
	case err != nil:
		return refusedByClient + err.Error()
	}
	return outcome
}

func performInGo(ctx context.Context, cl *caller.Client, s valuestep.Step) (string, error) {
	f := caller.NewFunction[any, any](cl, s.Target)
	var result any
	var receipts []caller.Receipt
	var err error
	switch s.Way {
	case "get":
		if s.Kind == "bucket" {
			return "something", caller.NewBucket(cl, s.Target).Get(ctx, "absent", io.Discard)
		}
		_, err = caller.NewTable[any](cl, s.Target).Get(ctx, "absent")
		return "something", err
	case "item":
		if data, ok := s.Value().([]byte); ok {
			return putAndGet(ctx, cl, s.Target, data)
		}
		return putAndGet(ctx, cl, s.Target, s.Value())
	case "invoke":
		result, err = f.Invoke(ctx, s.Value())
	case "submit":
		receipts = make([]caller.Receipt, 1)
		receipts[0], err = f.Submit(ctx, s.Value())
	case "bulk":
		receipts, err = f.SubmitAll(ctx, []caller.Submission[any]{{Input: s.Value()}, {Input: s.Value()}})
	}
	if err == nil && len(receipts) > 0 {
		result, err = f.Wait(ctx, receipts[len(receipts)-1].ID)
	}
	if err == nil && strings.HasSuffix(s.Target, "-describe") {
		return fmt.Sprint(result.([]any)[0]), nil
	}
	return valuestep.Describe(result), err
}

func putAndGet[T any](ctx context.Context, cl *caller.Client, key string, value T) (string, error) {
	notes := caller.NewTable[T](cl, "notes")
	if _, err := notes.Put(ctx, key, value); err != nil {
		return "", err
	}
	item, err := notes.Get(ctx, key)
	return valuestep.Describe(item.Value), err
}
