package e2e

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// execNode starts a cluster of one node that runs programs.
func execNode(t *testing.T) operator {
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "exec"} })
	return operator{t, c.nodes[0].dir}
}

// deployLine makes a line of shell a function.
func (o operator) deployLine(name, line string, flags ...string) {
	o.t.Helper()
	if _, err := covey(append([]string{"deploy", name, "--command", line, "--data-dir", o.dir}, flags...)...); err != nil {
		o.t.Fatal(err)
	}
}

// filesBelow returns the contents of the files below dir by their names, apart from a map's journal.
func filesBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, dir+"/")
		if err != nil || entry.IsDir() || strings.HasPrefix(name, ".covey-map") {
			return err
		}
		content, err := os.ReadFile(path)
		files[name] = string(content)
		return err
	}))
	return files
}

func wantFiles(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	if got := filesBelow(t, dir); !maps.Equal(got, want) {
		t.Errorf("%s has %.200q, want %.200q", dir, got, want)
	}
}

func TestMapGivesAProgramNamedFiles(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	large := strings.Repeat("c", 8<<20)
	dir := folder(t, "in/a.txt", "a", "in/sub/b c.txt", "b", "in/-large.txt", large,
		"script/run", `#!/bin/sh
		ls "$TMPDIR" && touch "$TMPDIR/left" && test -f "$COVEY_INPUT" -a ! -L "$COVEY_INPUT" &&
		case $COVEY_INPUT in */"$COVEY_INPUT_NAME") echo "$COVEY_INPUT_NAME" ;; esac`)

	o.do("deploy script %s/script --runtime exec --max-instances 1", dir)
	if got, want := o.do("map script %s/in", dir), "-large.txt\na.txt\nsub/b c.txt\n"; got != want {
		t.Errorf("the program has printed %q, want %q", got, want)
	}

	o.deployLine("two", `cp "$1" "$1.copy" && wc -c <"$1" >"$1.size" && echo done`)
	want := map[string]string{
		"a.txt.copy": "a", "a.txt.size": "1\n", "sub/b c.txt.copy": "b", "sub/b c.txt.size": "1\n", "-large.txt.copy": large, "-large.txt.size": "8388608\n",
	}
	o.mapSays(false, "add --out-dir", "map two %s/in", dir)
	o.do("map two %[1]s/in --out-dir %[1]s/out --resume run", dir)
	wantFiles(t, dir+"/out", want)
	check(t, os.Remove(dir+"/out/a.txt.size"))
	o.mapSays(true, "2 had finished earlier", "map two %[1]s/in --out-dir %[1]s/out --resume run", dir)
	wantFiles(t, dir+"/out", want)

	o.do("bucket create results")
	o.do("map two %s/in --out-dir results:all --resume run", dir)
	o.mapSays(true, "3 had finished earlier", "map two %s/in --out-dir results:all --resume run", dir)
	o.deployLine("same", "cat")
	o.do("map same results:all/ --out-dir %s/back", dir)
	wantFiles(t, dir+"/back", want)

	o.deployLine("collide", `case $1 in *large*) echo >own ;; *) echo >shared; echo >"$1.more" ;; esac`)
	o.mapSays(false, "1 succeeded and 2 failed", "map collide %[1]s/in --out-dir %[1]s/collided", dir)
	wantFiles(t, dir+"/collided", map[string]string{"own": "\n"})
	o.mapSays(false, `also writes "shared"`, "map collide %s/in --out-dir results:collided", dir)
	if listed := o.do("object list results:collided/"); strings.Contains(listed, "shared") || strings.Contains(listed, "more") || !strings.Contains(listed, "own") {
		t.Errorf("after a collision, the bucket has:\n%s", listed)
	}
}

func TestLineOfShellWorksOnItsInputInPlace(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	dir := folder(t, "in/caf\xe9", "ab", "in/clean", "ab", "in/split", "ab")
	o.deployLine("edit", `case $1 in
		clean) ;;
		split) rm split; mkdir split; cat >split/part ;;
		*) touch -r "$1" "$TMPDIR/time"; printf X 1<>"$1"; touch -r "$TMPDIR/time" "$1" ;;
		esac`)
	for _, want := range []string{"changed no file for them: 1", "3 had finished earlier"} {
		o.mapSays(true, want, "map edit %[1]s/in --out-dir %[1]s/out --resume run", dir)
		wantFiles(t, dir+"/out", map[string]string{"caf\xe9": "Xb", "split/part": "ab"})
	}
}

func TestAProgramThatLeavesFilesHasNoResultOnStandardOutput(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.do("bucket create out")
	o.deployLine("tidy", `if grep -q "  " "$1"; then sed -i "s/  */ /g" "$1"; else cat "$1" >&2; sed /silent/d "$1" | tr @ '\0'; fi`)
	for i, tc := range []struct {
		inputs  []string
		succeed bool
		says    string
		want    map[string]string
	}{
		{[]string{"a", "is fine\n", "b", "x   y", "c", "is fine too\n", "d", "silent"}, true, "a: is fine", map[string]string{"b": "x y"}},
		{[]string{"a", "silent", "b", "silent"}, true, "changed no file for them: 2", map[string]string{}},
		{[]string{"a", "silent", "b", "found\n"}, true, "2 succeeded", map[string]string{"a": "", "b": "found\n"}},
		{[]string{"a", "binary@", "b", "x   y", "c", "binary@"}, false, "1 succeeded and 2 failed", map[string]string{"b": "x y"}},
	} {
		in, out := folder(t, tc.inputs...), t.TempDir()
		// One call at a time puts standard output both before and after the files.
		for _, to := range []string{out, fmt.Sprintf("out:%d/", i)} {
			o.mapSays(tc.succeed, tc.says, "map tidy %s --out-dir %s -j 1 --resume run%d", in, to, i)
			o.mapSays(tc.succeed, "", "map tidy %s --out-dir %s --resume run%d", in, to, i)
		}
		wantFiles(t, out, tc.want)
		if listed := o.do("object list out:%d/ -o json", i); strings.Count(listed, `"key"`) != len(tc.want) {
			t.Errorf("for %q, the bucket has %s", tc.inputs, listed)
		}
	}
}

func TestMapTakesPlainLinesAndKeepsBinaryResults(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	dir := folder(t, "list.txt", "one two\n$(three)\n")
	o.deployLine("binary", `printf '%s\0' "$1"`)
	o.mapSays(false, "add --lines", "map binary <%s/list.txt", dir)
	o.mapSays(true, "add --lines", "map binary %s/list.txt", dir)
	if got, want := o.do("map binary %s/list.txt --lines", dir), "one two\x00$(three)\x00"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	o.expect(false, "BadHandler", "deploy broken --command (")
}

func TestMapFailsALineThatIsTooLongForAnArgument(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.deployLine("argument", `printf %s "$1" | wc -c`)
	o.deployLine("stdin", `awk '{print length($1)}'`)
	for _, size := range []int{65 << 10, 900 << 10} {
		dir := folder(t, "list.txt", strings.Repeat("x", size)+"\n")
		o.mapSays(false, "the command uses $1", "map argument %s/list.txt --lines", dir)
		if got := o.do("map stdin %s/list.txt --lines", dir); got != fmt.Sprintln(size) {
			t.Errorf("got %q for %d bytes", got, size)
		}
	}
}

func TestInterruptStopsAMapsRunningJobs(t *testing.T) {
	t.Parallel()
	o := execNode(t)
	o.deployLine("sleeper", "sleep 600", "--set", "job=true")
	cmd := exec.Command(coveyBin, "map", "sleeper", "--data-dir", o.dir)
	cmd.Env = environment()
	cmd.Stdin = strings.NewReader("1\n2\n")
	check(t, startProcess(cmd))
	defer cmd.Process.Kill()
	running := func(want bool) func() error {
		return func() error {
			if listed := o.do("invocation list --jobs --running"); strings.Contains(listed, "sleeper") != want {
				return fmt.Errorf("the running jobs are:\n%s", listed)
			}
			return nil
		}
	}
	await(t, formTime, "a job to begin", running(true))
	check(t, cmd.Process.Signal(os.Interrupt))
	_ = cmd.Wait() // an interrupted run fails
	await(t, formTime, "the jobs to stop", running(false))
}

func TestIntegrationHandlersNameTheirResults(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	dir := folder(t, "in/2023/é.csv", "1,2",
		"python/main.py", "import array\ndef handler(e, c):\n    c.set_result_name(c.input_name + '.json')\n    return {'v': array.array('i', [1, 2])}\n",
		"nodejs/index.js", "exports.handler = (e, c) => { c.setResultName(c.inputName + '.json'); return {v: [1, 2]}; };",
		"http/server.py", `import http.server, json, os
class H(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("X-Covey-Result-Name", json.loads(self.headers["X-Covey-Attributes"])["covey-input-name"] + ".json")
        self.end_headers()
        self.wfile.write(b'{"v":[1,2]}')
http.server.HTTPServer(("", int(os.environ["PORT"])), H).serve_forever()
`, "http/covey.yaml", "command: python3 server.py\n",
		"lambda/main.py", "def handler(e, c):\n    return c.client_context.custom['covey-input-name']\n", "event/2023/é.json", "{}")
	for _, runtime := range []string{"python", "nodejs", "http"} {
		o.do("deploy %[2]s %[1]s/%[2]s --runtime %[2]s", dir, runtime)
		o.do("map %[2]s %[1]s/in --out-dir %[1]s/%[2]s-out", dir, runtime)
		wantFiles(t, dir+"/"+runtime+"-out", map[string]string{"2023/é.csv.json": `{"v":[1,2]}`})
	}
	o.do("deploy lambda %s/lambda --runtime lambda --handler main.handler", dir)
	o.expect(true, `"2023/é.json"`, "map lambda %s/event", dir)
}

func TestIntegrationEverydayJobsMatchGNUParallel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	for _, program := range []string{"parallel", "/usr/bin/convert", "/usr/bin/pdfseparate", "curl"} {
		testenv.Program(t, program)
	}
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	o := operator{t, c.nodes[0].dir}
	dir := folder(t, "logs/a.log", "started\nfailed once\n", "logs/old/b c.log", "started\n", "logs/d.log", "failed twice\n")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	go http.Serve(l, http.FileServer(http.Dir(dir+"/logs")))
	server := fmt.Sprint("localhost:", l.Addr().(*net.TCPAddr).Port)
	o.do("app limits default --private-network %s", server)
	pdf, err := filepath.Abs("../../plugins/examples/pdf-text/testdata/two-pages.pdf")
	check(t, err)
	shell(t, `cd "$1"; mkdir archives photos books tables urls
		tar cf archives/1.tar -C logs a.log old; tar czf archives/2.tgz -C logs d.log
		/usr/bin/convert rose: photos/rose.png; /usr/bin/convert logo: photos/logo.gif
		cp "$2" books/one.pdf; cp "$2" books/two.pdf
		seq 12000000 >tables/large; seq 100 >tables/small
		printf 'http://%s/%s\n' "$3" a.log "$3" d.log >urls/list`, dir, pdf, server)

	for _, job := range []struct {
		name, inputs, line, parallel string
		prints                       bool
	}{
		{"compress", "logs", `gzip -n "$1"`, `gzip -n {}`, false},
		{"unpack", "archives", `tar xf "$1"`, `tar xf {}`, false},
		{"convert", "photos", `convert "$1" "${1%.*}.jpg"`, `/usr/bin/convert {} {.}.jpg`, false},
		{"split", "books", `pdfseparate "$1" "${1%.pdf}-%d.pdf"`, `pdfseparate {} {.}-%d.pdf`, false},
		{"checksums", "logs", `sha256sum "$1"`, `sha256sum {}`, true},
		{"search", "logs", `grep -H failed "$1" || test $? = 1`, `grep -H failed {} || test $? = 1`, true},
		{"sort", "tables", `sort "$1"`, `sort {} -o {}`, false},
		{"fetch", "urls/list --lines", `curl -fsSO "$1"`, `curl -fsSO {}`, false},
	} {
		t.Run(job.name, func(t *testing.T) {
			o := operator{t, o.dir}
			theirs, ours := t.TempDir(), t.TempDir()
			inputs, isList := strings.CutSuffix(job.inputs, "/list --lines")
			list := "find * -type f | sort"
			var flags []string
			if isList {
				list = "cat list"
				flags = []string{"--set", "network=" + server}
			}
			printed, err := run("sh", "-ec", `export LC_ALL=C HOME="$4"; cp -r "$1"/. "$2"; cd "$2"; `+list+` | parallel --will-cite -k "$3"`,
				"sh", dir+"/"+inputs, theirs, job.parallel, t.TempDir())
			check(t, err)
			o.deployLine(job.name, job.line, flags...)
			if job.prints {
				if got := o.do("map %s %s/%s", job.name, dir, job.inputs); got != printed || got == "" {
					t.Errorf("got %q, and GNU Parallel %q", got, printed)
				}
				return
			}
			o.do("map %s %s/%s --out-dir %s", job.name, dir, job.inputs, ours)
			before, want, got := filesBelow(t, dir+"/"+inputs), filesBelow(t, theirs), filesBelow(t, ours)
			maps.DeleteFunc(want, func(name, content string) bool { return before[name] == content })
			if job.name == "split" { // each page has a random ID
				for top, files := range map[string]map[string]string{theirs: want, ours: got} {
					for name := range files {
						files[name], err = run("pdftotext", top+"/"+name, "-")
						check(t, err)
					}
				}
			}
			if len(want) < 2 || !maps.Equal(got, want) {
				t.Errorf("got %.60q, and GNU Parallel %.60q", got, want)
			}
		})
	}
}

func TestIntegrationKilledChildFailsItsInput(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	dir := folder(t, "sizes", "1\n200\n")
	const hungry = `head -c "$1"M /dev/zero | tail -n 1 | wc -c` // tail holds the whole line
	o.deployLine("whole", hungry, "--memory", "64MiB")
	o.deployLine("streamed", "echo begun; "+hungry, "--memory", "64MiB", "--set", "streamOutput=true")
	for _, name := range []string{"whole", "streamed"} {
		if said := o.mapSays(false, "1 succeeded and 1 failed", "map %s %s/sizes --lines", name, dir); !strings.Contains(said, "raise --memory") {
			t.Errorf("the command said:\n%s", said)
		}
	}
}

func TestIntegrationDefaultsFailNoWorkThatTheNodesCanDo(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	c := newClusterWith(t, 3, func(int) []string { return []string{"--node-memory", "2GiB"} })
	c.awaitHealthy(3, formTime)
	o := operator{t, c.nodes[0].dir}
	var inputs strings.Builder
	n := testenv.Size(200, 1000)
	for _, i := range rand.Perm(n) {
		mib := 40
		if i%10 == 0 {
			mib = 400
		}
		fmt.Fprintf(&inputs, `{"mib":%d,"seconds":0.05}`+"\n", mib)
	}
	dir := folder(t, "mixed.jsonl", inputs.String(), "slow.jsonl", `{"mib":1,"seconds":0}`+"\n"+`{"mib":1,"seconds":35}`+"\n", "leaks.jsonl", "1\n2\n3\n4\n",
		"work/main.py", "import time\ndef handler(e, c):\n    data = b'x' * (e['mib'] << 20)\n    time.sleep(e['seconds'])\n",
		"leak/main.py", "def handler(e, c):\n    kept = []\n    while True:\n        kept.append(b'x' * (8 << 20))\n",
		"steady/main.py", "def handler(e, c):\n    return 1\n")
	for _, name := range []string{"work", "leak", "steady"} {
		o.do("deploy %[2]s %[1]s/%[2]s", dir, name)
	}
	done := make(chan struct{})
	var steady sync.WaitGroup
	defer steady.Wait()
	defer close(done)
	cl := c.once(c.nodes[1])
	steady.Go(func() {
		for {
			if _, err := cl.Invoke(t.Context(), &client.Call{Function: "steady"}); err != nil {
				t.Errorf("the neighbour: %v", err)
				return
			}
			select {
			case <-done:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	t.Log(o.mapSays(true, fmt.Sprint(n, " succeeded"), "map work %s/mixed.jsonl", dir))
	t.Log(o.mapSays(false, "4 failed", "map leak %s/leaks.jsonl", dir))
	o.mapSays(true, "line 2 is slow", "map work %s/slow.jsonl", dir)
}
