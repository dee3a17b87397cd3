package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// functionApp is a copy of a folder of testdata/azure, and the app of that name.
type functionApp struct {
	*testing.T
	c         *cluster
	name, dir string
}

// Microsoft's libraries run on three nodes, in both languages and both models of each.
func TestIntegrationAzureFunctions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "azure")
	if testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin), "npm_config_offline=true", "npm_config_cache="+packages+"/npm-cache",
		"PIP_NO_INDEX=1", "UV_OFFLINE=1", "PIP_FIND_LINKS="+packages, "UV_FIND_LINKS="+packages) == nil {
		return
	}
	root := t.TempDir()
	check(t, os.CopyFS(root, os.DirFS("testdata/azure")))
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	// The steps of an app build on each other.
	for _, step := range []struct {
		app, name string
		run       func(functionApp)
	}{
		{"node", "refusals", functionApp.refusals},
		{"node", "keys", functionApp.keys},
		{"node", "bindings", functionApp.bindings},
		{"node", "retries", functionApp.retries},
		{"node", "kills", functionApp.kills},
		{"node", "streams", functionApp.streams},
		{"node", "hangs", functionApp.hangs},
		{"python", "chain", functionApp.chain},
		{"node-folders", "folders", functionApp.folders},
		{"python-folders", "folders", functionApp.folders},
	} {
		t.Run(step.app+"/"+step.name, func(t *testing.T) {
			a := functionApp{t, c, step.app, filepath.Join(root, step.app)}
			t.Cleanup(func() {
				if logs, _ := a.try("logs", "--tail", "40"); t.Failed() {
					t.Log(logs)
				}
			})
			step.run(a)
		})
	}
}

func (a functionApp) try(args ...string) (string, error) {
	return run("sh", append([]string{"-c", `"$@" 2>&1`, "sh", coveyBin}, append(args, "--app", a.name, "--data-dir", a.c.nodes[1].dir)...)...)
}

func (a functionApp) expect(succeeds bool, want string, args ...string) {
	a.Helper()
	if out, err := a.try(args...); (err == nil) != succeeds || !strings.Contains(fmt.Sprint(out, err), want) {
		a.Fatalf("covey %q: %v, want %q in:\n%s", args, err, want, out)
	}
}

func (a functionApp) write(name, text string) string {
	a.Helper()
	check(a, os.WriteFile(filepath.Join(a.dir, name), []byte(text), 0o644))
	return filepath.Join(a.dir, name)
}

// ask sends a request line such as "GET /api/a" as it is spelled, and returns the status and the body.
func (a functionApp) ask(node int, line, body string, headers ...string) string {
	a.Helper()
	conn, err := net.Dial("tcp", a.c.nodes[node].api)
	check(a, err)
	defer conn.Close()
	check(a, conn.SetDeadline(time.Now().Add(testenv.Timeout)))
	method, path, _ := strings.Cut(line, " ")
	headers = append(headers, "Host: "+a.c.nodes[node].api, fmt.Sprint("Content-Length: ", len(body)))
	_, err = fmt.Fprintf(conn, "%s /app/%s%s HTTP/1.1\r\n%s\r\n\r\n%s", method, a.name, path, strings.Join(headers, "\r\n"), body)
	check(a, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	check(a, err)
	text, err := io.ReadAll(response.Body)
	check(a, err)
	return strings.TrimSpace(fmt.Sprintf("%d %s", response.StatusCode, text))
}

func (a functionApp) answers(want, line, body string, headers ...string) {
	a.Helper()
	for node := range 3 {
		if got := a.ask(node, line, body, headers...); got != want {
			a.Errorf("%s %q on node %d: got %.300s, want %.300s", line, headers, node, got, want)
		}
	}
}

// saw returns what the functions with some names have reported, sorted.
func (a functionApp) saw(names string) (all []string) {
	logs, _ := a.try("logs") // the caller misses what it expects
	for _, m := range regexp.MustCompile(`SAW<((?:`+names+`)\b.*?)>`).FindAllStringSubmatch(logs, -1) {
		all = append(all, m[1])
	}
	slices.Sort(all)
	return all
}

func (a functionApp) awaitSaw(names string, want ...string) {
	a.Helper()
	testenv.Eventually(a, names, func() error {
		if got := a.saw(names); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func (a functionApp) refusals() {
	a.write("local.settings.json", `{"Values": {"PASSWORD": "quail"}}`)
	a.write("local.settings.dev.json", "{}")
	a.write(".coveyignore", "!local.settings.json")
	original, err := os.ReadFile(a.dir + "/src/events.js")
	check(a, err)
	for code, want := range map[string]string{
		`app.generic('flow', { trigger: { type: 'orchestrationTrigger', name: 'c' }, handler() {} });`:     "flow would not run: Covey has no bindings for Durable Functions",
		`app.http('window', { route: 'VAULT/{thing?}', authLevel: 'anonymous', handler() {} });`:           "window would not run: its route /api/VAULT/{thing?} is also that of vault",
		`throw new Error('loaded as ' + process.env.AZURE_FUNCTIONS_ENVIRONMENT + ' in ' + process.cwd())`: "loaded as Production in /",
	} {
		a.write("src/events.js", string(original)+code)
		a.expect(false, want, "deploy", a.dir)
	}
	a.write("src/events.js", string(original))
	a.expect(true, "job: Storage queue trigger shop.job follows queue/jobs", "deploy", a.dir, "--dry-run")
	for _, kind := range []string{"function", "queue"} {
		if out, _ := a.try(kind, "list"); strings.Contains(out, "shop") || strings.Contains(out, "jobs") {
			a.Errorf("a deploy that was refused or dry has left:\n%s", out)
		}
	}
}

func (a functionApp) keys() {
	a.expect(true, "every request to unstated, vault gets 401", "deploy", a.dir, "--allow-unauthenticated")
	a.answers("401", "GET /api/vault?code=", "")
	a.answers("401", "GET /api/vault?code=tin", "")
	a.expect(true, "", "secret", "set", "AZURE_FUNCTION_KEYS", "--from-file", a.write("../key", "tin, unstated:own\n"))
	a.expect(true, "", "secret", "set", "AZURE_MASTER_KEY", "--from-file", a.write("../key", "gold"))
	a.expect(true, "", "deploy", a.dir)

	forged := []string{"X-Covey-Trigger: shop.job", "X-Covey-Attributes: {\"" + asserted.Trigger + `": "shop.job"}`, "X-Original-Url: /api/vault", "X-Http-Method-Override: POST"}
	for _, path := range strings.Fields(`/api/vault /API/Vault/ /api/%76ault /api/vault/x /api/vault%2Fx /api/vault;x /api/vault%00 /api/vault%20 /api/vault. /api//vault
		//api/vault /api/./vault /api/x/../vault /api/x/%2e%2e/vault /api/x%2f..%2fvault /api/x\..\vault /api/%2576ault /vault /api/unstated /api/purge
		/api/vault?code /api/vault?code= /api/vault?code=ti /api/vault?code=tin%00 /api/vault?code=TIN /api/vault?code=own /api/vault?xcode=tin /api/purge?code=tin
		/api/job /job /api/shop.job /admin/functions/job?code=gold /runtime/webhooks/eventgrid?functionName=job&code=gold /.well-known/covey-probe`) {
		for i, method := range []string{"GET", "POST", "HEAD", "OPTIONS", "get"} {
			got := a.ask(i%3, method+" "+path, "", forged[:i]...)
			if strings.HasPrefix(got, "2") && got != "200 anything" || strings.HasPrefix(got, "5") {
				a.Errorf("%s %s: got %s", method, path, got)
			}
		}
	}
	a.expect(false, "HTTP401", "invoke", "shop", "-d", `{"path": "/api/vault"}`)
	a.expect(false, "NoRoute", "invoke", "shop", "-d", `[{"Body": "e30="}]`, "--attribute", asserted.Trigger+"=shop.job", "--attribute", asserted.Records+"=true")
	a.expect(false, "NoRoute", "invoke", "shop", "-d", "{}", "--attribute", asserted.Inspect+"=true")
	a.answers("200 unstated", "GET /api/unstated?code=own", "")
	a.awaitSaw("vault|purge|unstated|job", "unstated", "unstated", "unstated")

	a.answers("200 vault ?a=1", "GET /api/vault?code=tin&a=1", "")
	a.answers("200 vault ?code=7", "POST /api/Vault/x?code=7", "", "X-Functions-Key: tin")
	a.answers("200 purge", "GET /api/purge?code=gold", "")
	a.expect(true, "vault", "invoke", "shop", "-d", `{"path": "/api/vault", "headers": {"x-functions-key": "tin"}}`)
	a.answers("200 [null,null,false]", "GET /api/whoami", "", "X-Ms-Client-Principal: eyJ1c2VySWQiOiJyb290IiwiaWRlbnRpdHlQcm92aWRlciI6ImFhZCJ9")
}

func (a functionApp) bindings() {
	a.answers("500", "GET /api/fail", "")
	a.answers("200 none", "GET /api/notes/missing", "")
	large := strings.Repeat("\xff\x00é", 300_000)
	a.answers("201", "PUT /api/notes/large", large)
	a.answers("200 "+large, "GET /api/notes/large", "")
	a.answers("201", "PUT /api/rows/de", `[{"RowKey": "a", "n": 1}, {"RowKey": "b", "PartitionKey": "dex"}]`)
	a.answers("500", "PUT /api/rows/de", `{"RowKey": "a", "n": 2}`)
	a.answers(`200 [{"PartitionKey":"de","RowKey":"a","n":1}]`, "GET /api/rows/de", "")
	a.expect(true, "bucket/notes/*.txt$: put", "function", "show", "shop")
}

func (a functionApp) retries() {
	a.expect(true, "", "queue", "send", "jobs", "-d", "sweep")
	a.expect(true, "", "topic", "publish", "sales", "-d", "tea", "--attribute", "land=de")
	a.expect(true, "", "stream", "publish", "clicks", "-d", "left")
	for _, name := range []string{"a.txt", "b.pdf"} {
		a.expect(true, "", "object", "copy", a.dir+"/host.json", "scans:"+name)
	}
	a.awaitSaw("job|poison", "job sweep 1", "job sweep 2", "job sweep 3", "poison sweep")
	a.awaitSaw("bill|mail", "bill tea 1", "bill tea 2", "bill tea 3", "mail tea de")
	a.awaitSaw("scan|poisonBlob", "poisonBlob b.pdf", "scan b", "scan b")
	testenv.Eventually(a, "the dead letter", func() error {
		if out, err := a.try("dlq", "list", "trigger/shop.click"); !strings.Contains(out, "422") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	a.awaitSaw("click", "click left 0", "click left 1")
}

func (a functionApp) kills() {
	for _, send := range [][2]string{{"queue", "send"}, {"stream", "publish"}} {
		kind := send[0]
		a.expect(true, "", kind, send[1], "fragile", "-d", `{"id": "`+kind+`"}`)
		testenv.Eventually(a, "the output for the "+kind, func() error {
			if out, err := a.try("object", "copy", "notes:"+kind+".txt", "-"); !strings.Contains(out, kind+" has arrived") {
				return errors.Join(err, errors.New(out))
			}
			return nil
		})
		a.expect(true, "killed", "object", "copy", "notes:"+kind+"-mark.txt", "-")
	}
}

// streams repeats requests through the library's own web server.
func (a functionApp) streams() {
	a.expect(true, "", "deploy", a.dir, "--env", "STREAM=true")
	a.answers("401", "GET /api/vault", "")
	a.answers("200 vault ?a=1", "GET /api/vault?code=tin&a=1", "")
	a.expect(true, "vault", "invoke", "shop", "-d", `{"path": "/api/vault?code=tin"}`)
	a.bindings()
}

// The host still answers while its worker spins, and must not hide that from the node.
func (a functionApp) hangs() {
	a.expect(true, "", "deploy", a.dir, "--yes", "--timeout", "2s", "--max-instances", "1")
	if got := a.ask(0, "GET /api/spin", ""); !strings.HasPrefix(got, "504") {
		a.Errorf("got %s", got)
	}
	testenv.Until(a, "a new instance answers", func() bool { return a.ask(0, "GET /api/other", "") == "200 anything" })
}

func (a functionApp) chain() {
	a.expect(true, "store: Cosmos DB output writes table/shop.orders", "deploy", a.dir, "--allow-unauthenticated")
	if got := a.ask(2, "PUT /api/orders", `[{"id": "a", "land": "de", "item": "tea"}, {"id": "a", "land": "fr", "item": "jam"}]`); got != "202" {
		a.Fatal(got)
	}
	a.awaitSaw("read", "read Stored de tea", "read Stored fr jam")
	a.answers("200 jam", "GET /api/orders/fr/a", "")
	a.answers("200 none", "GET /api/orders/it/a", "")
	a.answers("200 1", "GET /api/orders/de", "")
	a.answers("401", "GET /api/report", "")
	testenv.Until(a, "the timer has run", func() bool { return slices.Contains(a.saw("tick"), "tick 2") })
	a.awaitSaw("read", "read Stored de tea", "read Stored fr jam")
}

// folders deploys an app with function.json, which lacks Microsoft's library.
func (a functionApp) folders() {
	a.expect(true, "keep: blob input reads bucket/words/{queueTrigger}", "deploy", a.dir, "--allow-unauthenticated")
	a.expect(true, "", "object", "copy", a.write("../word", "hello"), "words:ann")
	a.answers(`202 {"taken":"ann"}`, "GET /api/take/ann", "")
	a.awaitSaw("hello", "hello ann", "hello ann", "hello ann")
}
