package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// asSaved returns a text in each encoding that Covey accepts.
func asSaved(t *testing.T, text string) map[string]string {
	forms := map[string]string{"plain": text, "mark": "\ufeff" + text}
	for name, order := range map[string]unicode.Endianness{"le": unicode.LittleEndian, "be": unicode.BigEndian} {
		encoded, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(text)
		check(t, err)
		forms[name] = encoded
	}
	return forms
}

// script runs a line of shell in which covey is the command. It must succeed or fail as told, and print want.
func (o operator) script(succeed bool, want, format string, args ...any) string {
	o.t.Helper()
	line := fmt.Sprintf(format, args...)
	out, err := run("sh", "-c", `export COVEY_DATA_DIR="$1"; covey() { "$0" "$@"; }; `+line, coveyBin, o.dir)
	if (err == nil) != succeed || !strings.Contains(fmt.Sprint(out, err), want) {
		o.t.Fatalf("%s: got %.2000s, %.2000v; want success %v and %q", line, out, err, succeed, want)
	}
	return out
}

func TestSavedFilesMeanTheSameInEveryEncoding(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.deployLine("echo", `printf '<%s>' "$(cat)"`)
	o.deployLine("cat", "cat")
	o.do("table create users --key id")
	o.do("queue create orders")
	const order = `{"name":"Zoë","total":250}`
	for form := range asSaved(t, "") {
		saved := func(text string) string { return asSaved(t, text)[form] }
		dir := folder(t, "ORDER.JSON", saved(order), "names.txt", saved("Zoë\r\nBob\rCy\n"), "A.JSONL", saved("1\r\n2"), "b.ndjson", saved("3\r\n"),
			"items.jsonl", saved(`{"Item":{"id":{"S":"`+form+`"}}}`+"\r"), "password", saved("hünter2\r\n"), "vars.env", saved("A=Grüße\rB=two\r"),
			"f/covey.yaml", saved("# Grüße\r\nruntime: exec\r\nsecrets: [TYPED]\r\n"),
			"f/run", "#!/bin/sh\nprintf '%s %s %s|' \"$A\" \"$B\" \"$TYPED\"", "files/order.json", saved(order))
		o.script(true, "<"+order+">", "covey invoke echo --file %s/ORDER.JSON", dir)
		o.script(true, "<"+order+">", "covey invoke echo --content-type application/json <%s/ORDER.JSON", dir)
		o.script(true, "\n"+order+"\n", "covey queue send orders --file %s/ORDER.JSON && covey queue receive orders", dir)
		o.script(true, "<Zoë>\n<Bob>\n<Cy>\n", "covey map echo %s/names.txt --lines", dir)
		o.script(true, "<1>\n<2>\n<3>\n", "covey map echo %[1]s/A.JSONL %[1]s/b.ndjson", dir)
		o.script(true, `{"id":"`+form+`"}`, "covey table import users %s/items.jsonl && covey item get users:%s", dir, form)
		o.script(true, "Grüße two hünter2|", "cd %s && covey secret set TYPED <password && covey deploy ./f --env-file vars.env && covey invoke f -d 1", dir)
		// The role decides, so these stay as they are.
		o.script(true, fmt.Sprintf("(%d bytes)", len(saved("hünter2\r\n"))), "covey secret set EXACT --from-file %s/password 2>&1", dir)
		o.script(true, "", "cd %s && covey map cat files --out-dir out && cmp files/order.json out/order.json", dir)
		o.script(true, "", "cd %s && covey invoke cat --file names.txt | cmp - names.txt && covey invoke cat <names.txt | cmp - names.txt", dir)
		o.script(true, "", "cd %s && covey invoke cat <ORDER.JSON | cmp - ORDER.JSON", dir)
	}
}

func TestOtherEncodingsAreRefusedWithTheirCause(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.deployLine("cat", "cat")
	o.do("queue create orders")
	dir := folder(t, "order.json", "\n\"Gr\xfc\xdfe\"", "order.jsonl", "1\n\"Gr\xfc\xdfe\"", "vars.env", "\nA=Gr\xfc\xdfe", "f/covey.yaml", "\n# Gr\xfc\xdfe",
		"reference.env", "HOST=db\nURL=postgres://${HOST}/shop")
	for _, command := range []string{
		"invoke cat --file order.json", "queue send orders --file order.json", "map cat order.jsonl", "map cat --lines <order.jsonl",
		"secret set A <order.json", "function update cat --env-file vars.env", "deploy ./f", "status --token-file order.json",
	} {
		o.script(false, "line 2 has another encoding", "cd %s && covey %s", dir, command)
	}
	o.script(false, "line 2: the value refers to HOST", "covey function update cat --env-file %s/reference.env", dir)
	o.deployLine("picky", "exit 65")
	o.script(false, "is not in UTF-8, and the function gets it unchanged", "covey map picky %s/order.json", dir)
	o.script(true, "(8 bytes)", "covey secret set A --from-file - <%s/order.json 2>&1", dir)
}

func TestSeveralFilesOfLinesKeepTheirOwnNumbers(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.deployLine("cat", "cat")
	dir := folder(t, "a.jsonl", "1\n\n2", "empty.jsonl", "", "b.jsonl", "3\n{oops\n", "c.txt", "")
	out := o.script(false, "line 2 of b.jsonl: invalid JSON", "cd %s && covey map cat a.jsonl empty.jsonl b.jsonl -o json", dir)
	var got []string
	for text := range strings.Lines(out) {
		var line struct {
			File         string
			Line, Result int
		}
		check(t, json.Unmarshal([]byte(text), &line))
		got = append(got, fmt.Sprint(line))
	}
	if got, want := fmt.Sprint(got), "[{a.jsonl 1 1} {a.jsonl 3 2} {b.jsonl 1 3} {b.jsonl 2 0}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	o.script(false, "map them separately", "cd %s && covey map cat a.jsonl c.txt", dir)
}

func TestAnEventThatAPatternCannotReadBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	o.do("topic create sales")
	o.do("queue create large")
	o.do(`trigger create filter queue/large --topic sales --pattern {"detail":{"total":[{"numeric":[">",100]}]}}`)
	// The last is large enough for the blob store, where only the dispatcher can filter it.
	for _, body := range []string{`{"total":2}`, "\ufeff" + `{"total":250}`, `{"total":250,}`, `{"total":250,"pad":"` + strings.Repeat("x", 100<<10)} {
		o.post(c, "/v1/apps/default/sources/topic/sales/events", body, http.StatusAccepted)
	}
	testenv.Until(t, "there are three dead letters", func() bool {
		dead, err := c.client().Browse(t.Context(), "default", "trigger", "filter", client.BrowseQuery{Dead: true})
		return err == nil && len(dead.Items) == 3
	})
	o.expect(true, "byte order mark", "dlq list trigger/filter")

	// The node's own documents go through the same reader as the command's files.
	o.post(c, "/v1/apps/default/sources/queue/large/events/batch", asSaved(t, `{"events":[{"text":"Zoë"}]}`)["le"], http.StatusAccepted)
	o.post(c, "/v1/apps/default/sources/queue/large/events/batch", "{\"events\":[{\"text\":\"Zo\xeb\"}]}", http.StatusBadRequest)
	o.expect(true, "Zoë", "queue peek queue/large")
}

// post sends JSON to the first node's API.
func (o operator) post(c *cluster, path, body string, want int) {
	o.t.Helper()
	req, err := http.NewRequestWithContext(o.t.Context(), http.MethodPost, "http://"+c.nodes[0].api+path, strings.NewReader(body))
	check(o.t, err)
	req.Header = http.Header{"Authorization": {"Bearer " + c.token}, "Content-Type": {"application/json"}}
	resp, err := http.DefaultClient.Do(req)
	check(o.t, err)
	defer resp.Body.Close()
	if resp.StatusCode != want {
		o.t.Errorf("POST %s: got %s, want %d", path, resp.Status, want)
	}
}

func TestCommandsStopReadingAnOversizedPayload(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "exec", "--max-body", "8.5 MiB"} })
	o := operator{t, c.nodes[0].dir}
	o.deployLine("count", "wc -c")
	for _, kind := range []string{"queue", "topic", "table", "bucket"} {
		o.do("%s create things", kind)
	}
	// head reports success only if the command has read all of its output.
	for command, want := range map[string]string{
		"queue send things": "8.5 MiB", "topic publish things --file /dev/stdin": "8.5 MiB", "invoke count": "8.5 MiB",
		"item put things:a": "64 KiB", "secret set A --from-file -": "32768 bytes",
	} {
		if out := o.script(false, want, "exec 3>&1; (head -c 200M /dev/zero && echo read all >&3) | covey %s", command); out != "" {
			t.Errorf("%s has %s", command, out)
		}
	}
	o.script(true, "7340032", "head -c 7M /dev/zero | covey invoke count")
	o.script(true, "20971520", "head -c 20M /dev/zero | covey invoke count --async --wait")
	o.script(true, "piped", "echo piped | covey object copy /dev/stdin things:a && covey object copy things:a -")
}

func TestEveryDurationAndSizeTakesWhatCoveyPrints(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "exec", "--shutdown-delay", "0d"} })
	o := operator{t, c.nodes[0].dir}
	o.do("queue create orders")
	o.post(c, "/v1/apps/default/sources/queue/orders/events?delay=1d", "1", http.StatusAccepted)
	o.expect(true, "delayed", "queue peek orders")
	o.do("invocation stats --since 1d --step 1d")
	o.do("queue receive orders --visibility-timeout 0.25d")
	for _, size := range []string{"1.5 GiB", "2 TiB"} {
		o.script(true, size, "covey app limits default --max-storage '%s' && covey app show default", size)
	}
}

func TestReceiveDeletesOnlyWhatItHasPrinted(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.do("queue create q")
	o.script(true, "", `covey queue send q -d text && printf '\377\0' | covey queue send q`)
	o.expect(false, "is binary, so it stays in the queue", "queue receive q --limit 2 --visibility-timeout 1s")
	if out := o.expect(true, `"bytes": "/wA="`, "queue receive q --limit 2 --max-wait 30s -o json"); strings.Contains(out, `"text"`) {
		t.Errorf("the printed message was not deleted: %s", out)
	}
}

func TestReadFailsIfTheEventsThatItAsksForAreGone(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.do("stream create log --retention 1s")
	o.do("stream publish log -d 1")
	testenv.Until(t, "the event expires", func() bool { return o.do("stream read log") == "" })
	o.expect(false, "before position 2 are gone", "stream read log --position 1")
	o.expect(false, "go on with --position 2", "stream read log --position 1 --follow")
}
