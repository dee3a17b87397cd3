package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// durableScript stands in for an SDK. With the input "hold" it logs its event and blocks, so that the
// test can checkpoint in its place. With unknown input it crashes, which keeps the execution open.
const durableScript = `#!/bin/sh
event=$(cat)
case $event in
*'"hold\"'*) echo "got $event" >&2; echo the last line is held back >&2; exec sleep 800 ;;
*'"succeed\"'*) echo '{"Status":"SUCCEEDED","Result":"42"}' ;;
*'"fail\"'*) echo '{"Status":"FAILED","Error":{"ErrorMessage":"no stock"}}' ;;
*) exit 3 ;;
esac
`

const (
	durableOrder = "  order: {folder: ./f, runtime: exec, command: run, timeout: 15m, startTimeout: 1m, durable: true}\n"
	plainOther   = "  other: {folder: ./f, runtime: exec, command: run}\n"
)

// shop runs commands against the app shop on a real node.
type shop struct {
	*nodetest.Cluster
	t          *testing.T
	dir, token string
}

func newShop(t *testing.T) shop {
	bin := t.TempDir()
	if err := testenv.Build(bin, "cmd/covey"); err != nil {
		t.Fatal(err)
	}
	c := nodetest.Start(t, 1, func(cfg *node.Config) {
		cfg.Program, cfg.Runtimes, cfg.Console = filepath.Join(bin, "covey"), []string{"exec"}, loopback.Address(t)
	})
	s := shop{c, t, t.TempDir(), c.Token}
	s.must(errors.Join(os.Mkdir(s.dir+"/f", 0o755), os.WriteFile(s.dir+"/f/run", []byte(durableScript), 0o755)))
	s.await("execution list", "FUNCTION") // the event system starts last
	return s
}

func (s shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// deploy writes covey.yaml, and returns the command that deploys it.
func (s shop) deploy(functions string) string {
	s.must(os.WriteFile(filepath.Join(s.dir, "covey.yaml"), []byte("app: shop\nfunctions:\n"+functions), 0o644))
	return "deploy --no-check " + s.dir
}

func (s shop) env(stdout, stderr io.Writer) Env {
	vars := map[string]string{"COVEY_ADDR": s.Nodes[0].APIAddr().String(), "COVEY_TOKEN": s.token, "COVEY_APP": "shop"}
	return Env{Stdin: strings.NewReader(""), Stdout: stdout, Stderr: stderr, LookupEnv: func(name string) (string, bool) { return vars[name], vars[name] != "" }}
}

// try returns the submatches of a pattern in a command's output.
func (s shop) try(code int, line, pattern string) ([]string, error) {
	var stdout, stderr strings.Builder
	got := Run(s.t.Context(), s.env(&stdout, &stderr), strings.Fields(line))
	out := stdout.String() + stderr.String()
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if got != code || match == nil {
		return nil, fmt.Errorf("covey %s: want exit code %d and %q, got %d and\n%s", line, code, pattern, got, out)
	}
	return match, nil
}

func (s shop) want(code int, line, pattern string) []string {
	s.t.Helper()
	match, err := s.try(code, line, pattern)
	s.must(err)
	return match
}

func (s shop) await(line, pattern string) (match []string) {
	s.t.Helper()
	testenv.Poll(s.t, func() (err error) {
		match, err = s.try(ExitOK, line, pattern)
		return err
	})
	return match
}

func (s shop) request(browser *http.Client, method, address, body, want string) error {
	req, err := http.NewRequestWithContext(s.t.Context(), method, address, strings.NewReader(body))
	s.must(err)
	req.Header.Set("Authorization", "Bearer "+s.token)
	resp, err := browser.Do(req)
	s.must(err)
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK || !regexp.MustCompile(want).Match(text) {
		return fmt.Errorf("%s: want %q, got %s and\n%s", address, want, resp.Status, text)
	}
	return nil
}

func TestExecutionShowsItsTimelineAndTakesCallbacks(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.deploy(durableOrder), "")
	s.want(ExitOK, `invoke order -d "hold" --async --execution o1`, "^o1\nsee `covey execution show shop/order o1`")
	arn := s.want(ExitOK, "execution list -o json", `"arn": "(.*)"`)[1]
	testenv.Poll(t, func() error { // with the newest token
		token := s.await("logs order", `(?s:.*)"CheckpointToken":"(\w+)"`)[1]
		address := fmt.Sprintf("http://%s/2025-12-01/durable-executions/%s/checkpoint", s.Nodes[0].APIAddr(), url.PathEscape(arn))
		return s.request(http.DefaultClient, "POST", address, `{"CheckpointToken":"`+token+`","Updates":[
			{"Id":"1","Type":"CONTEXT","Action":"START","Name":"pay"},
			{"Id":"2","Type":"CALLBACK","Action":"START","Name":"pickup"},
			{"Id":"3","Type":"CALLBACK","Action":"START","Name":"review"},
			{"Id":"4","ParentId":"1","Type":"STEP","Action":"START","Name":"charge"},
			{"Id":"4","Type":"STEP","Action":"RETRY","Error":{"ErrorMessage":"<b>declined\nforged"},"StepOptions":{"NextAttemptDelaySeconds":86400}},
			{"Id":"5","Type":"STEP","Action":"SUCCEED","Name":"large","Payload":"`+strings.Repeat("x", 200<<10)+`"}]}`, "")
	})
	const show = "execution show order o1"
	id := s.want(ExitOK, show, `input +"hold"\nwaits for +callback pickup\ncallback ID +(\w+)\n.*\n.*\nwaits for +step charge, attempt 2, until 2`)[1]
	s.want(ExitOK, show, `\d  context pay .*\n.*\d    step charge +failed .* <b>declined\n.*\d  callback pickup +started`)
	s.want(ExitOK, show+" -o json", `x…",\s+"truncated": true`)
	marker := s.want(ExitOK, show+" --limit 1", `DETAIL\n.*step large.*\n.*(--marker \d+)`)[1]
	s.want(ExitOK, show+" --limit 1 "+marker, `DETAIL\n.*step charge`)
	s.want(ExitOK, "__complete execution stop order o", "^o1\n")

	jar, _ := cookiejar.New(nil)
	browser, link := &http.Client{Jar: jar}, s.Nodes[0].ConsoleLink(s.token)
	s.must(s.request(browser, "GET", link, "", ""))
	console, _, _ := strings.Cut(link, "signin")
	for path, want := range map[string]string{
		"functions/shop/order":     `href="/console/executions/shop/order"`,
		"executions/shop/order":    `href="/console/executions/shop/order/o1"`,
		"executions/shop/order/o1": `(?s)o1 is waiting.*` + id + `.*&lt;b&gt;declined`,
	} {
		testenv.Poll(t, func() error { return s.request(browser, "GET", console+path, "", want) })
	}

	reader := s
	reader.token = s.want(ExitOK, "token create --scope read --ttl 2d", `^\S+`)[0]
	if out := reader.want(ExitOK, show+" -o json", `(?s).*"redacted": true.*`)[0]; regexp.MustCompile(`hold|xxx|` + id).MatchString(out) {
		t.Errorf("the read scope sees data:\n%s", out)
	}
	api := s.Client()
	defer api.Close()
	if err := api.AnswerCallback(t.Context(), "other", wire.CallbackAnswer{ID: id}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("an answer through another app: %v", err)
	}
	s.want(ExitUsage, "execution callback order o1", "several callbacks")
	s.want(ExitOK, "execution callback -d Ada "+id, "")
	s.want(ExitConflict, "execution callback "+id, "has been answered")
	s.want(ExitOK, "execution callback order o1 --error rude", "")
	s.want(ExitConflict, "execution callback order o1", "waits for no callback")
	s.want(ExitOK, show, `pickup +succeeded .* Ada\n.*review +failed .* rude\n`)

	s.must(s.request(http.DefaultClient, "POST", fmt.Sprintf("http://%s/2025-12-01/durable-executions/%s/stop", s.Nodes[0].APIAddr(), url.PathEscape(arn)), "", "StopTimestamp"))
	s.await("cluster audit", `stop .*execution/order/`)
}

func TestExecutionThatMakesNoProgressIsReportedAndCanBeStopped(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.deploy(durableOrder), "")
	s.want(ExitOK, "invoke order --async --execution stuck", "")
	s.want(ExitOK, `invoke order -d "succeed" --async --wait`, "^42")
	s.want(ExitFunction, `invoke order -d "fail" --execution bad`, "no stock")
	s.want(ExitOK, "execution list order --status failed", `TOOK\norder +bad .*\n$`)
	s.want(ExitOK, "execution list --open", `TOOK\norder +stuck .*\n$`)
	s.want(ExitFailure, "execution list --status gone", "must be one of")
	status := func(pattern string) {
		testenv.Poll(t, func() error {
			_, err := s.try(ExitOK, "status", pattern)
			if err != nil { // after five failed invocations, the function counts as failing
				_, err = s.try(ExitFailure, "status", pattern)
			}
			return err
		})
	}
	status("warning +execution stuck of shop/order:1 makes no progress.*`covey execution show shop/order stuck`")
	status(`warning +an execution of shop/order has failed with "no stock"`)
	s.want(ExitOK, "dlq list order", `(?s)no stock.*"execution":"bad"`)
	s.want(ExitUsage, "execution resume order", "either a NAME")
	s.want(ExitConflict, "execution resume order --status failed", "1 of 1 failed.*bad stays on version 1")
	s.want(ExitOK, "execution pause order --open --on-version 2", "no execution matches")
	api := s.Client()
	defer api.Close()
	if _, err := api.Purge(t.Context(), "shop", "run", "order", wire.Selection{}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("a purge that would strand open executions: %v", err)
	}

	s.want(ExitOK, "execution pause order stuck --reason lunch", "paus")
	s.await("execution show order stuck", `invocation \w+ +failed.*\n.*execution +paused .* lunch`)
	s.want(ExitOK, "execution resume order stuck", "running")
	s.want(ExitConflict, "execution delete order stuck --yes", "stop it first")
	starter := s
	starter.token = s.want(ExitOK, "token create --scope invoke --ttl 2d", `^\S+`)[0]
	starter.want(ExitDenied, "execution pause order stuck", "")
	starter.want(ExitOK, "execution stop order stuck", "stopped")
	s.want(ExitOK, "execution delete order stuck --yes", "")
	s.want(ExitNotFound, "execution show order stuck", "has no execution stuck")
	s.await("cluster audit", `stop .*execution/order/stuck`)
}

func TestExecutionsAreNamedBeforeADeletionStopsThem(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	start := func(name string) {
		s.want(ExitOK, s.deploy(plainOther+durableOrder), "")
		s.want(ExitOK, "invoke order --async --execution "+name, "")
	}
	s.want(ExitOK, s.deploy(plainOther), "")
	start("o1")
	s.want(ExitConflict, "function delete order:1 --yes", "needed by the open execution order/o1")
	s.want(ExitOK, "rollback --app shop", "order stays.* order/o1")
	s.want(ExitUsage, s.deploy(plainOther), "this would .* order/o1")
	s.want(ExitOK, s.deploy(plainOther)+" --yes", "")
	s.await("execution show order o1", "status +stopped")

	start("o2")
	api := s.Client()
	defer api.Close()
	for _, err := range []error{api.DeleteFunction(t.Context(), "shop", "order"), api.DeleteApp(t.Context(), "shop")} {
		if !errors.Is(err, client.ErrConflict) {
			t.Fatalf("a deletion without confirmation: %v", err)
		}
	}
	s.want(ExitOK, "function delete other --yes", "deleted other, which .* may call\n")
	s.await("function delete order --yes", "stopping the open execution order/o2")
	s.await("execution list", "TOOK\n$")

	start("o3")
	trigger := ", triggers: {leap: {schedule: '0 0 29 2 *', noOverlap: true}}}"
	s.want(ExitUsage, s.deploy(strings.Replace(durableOrder, "}", trigger, 1))+" --dry-run", "noOverlap cannot keep durable executions apart")
	s.await("app delete shop --yes", "stopping the open execution order/o3")
	s.await("execution list", "TOOK\n$")
}

func TestOpenExecutionKeepsWhatItNeeds(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	api := s.Client()
	defer api.Close()
	s.must(api.PutSecret(t.Context(), "shop", "KEY", []byte("1")))
	s.want(ExitOK, s.deploy(plainOther+strings.Replace(durableOrder, "}", ", secrets: [KEY], permissions: [function/other: invoke]}", 1)), "")
	s.want(ExitOK, "invoke order --async --execution o1", "")
	s.want(ExitUsage, s.deploy(durableOrder), "function other, which the open executions of shop/order:1 may call")
	s.want(ExitUsage, "function delete other", "function other, which the open executions of shop/order:1 may call")
	if err := api.DeleteFunction(t.Context(), "shop", "other"); !errors.Is(err, client.ErrConflict) {
		t.Fatalf("a deletion without confirmation: %v", err)
	}
	s.want(ExitOK, s.deploy(plainOther+durableOrder), "")
	s.want(ExitOK, "secret list", "KEY .*order:1")
	s.want(ExitConflict, "secret delete KEY --yes", "needed by the open executions of order:1")

	s.want(ExitUsage, "execution stop order --open", "--yes")
	s.want(ExitOK, "execution stop order --open --yes", "o1: stopped")
	s.want(ExitOK, "secret delete KEY --yes", "")
	s.want(ExitOK, s.deploy(durableOrder), "")
}
