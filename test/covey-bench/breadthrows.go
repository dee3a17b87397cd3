package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// settle outlasts the time for which a deploy does not trust a file's timestamps.
const settle = "; sleep 3.1"

func (b *bench) breadthSteps() []step {
	const (
		goBuild = "cd go; CGO_ENABLED=0 go build -buildvcs=false -trimpath -ldflags='-s -w' -o ../bin/ ./cmd/..."
		runOnce = "covey run ./frames --once -d 1"
	)
	return []step{
		b.choreStep("run", pandasProject, "mkdir wheels; python3 pack.py "+deps+"/pandas; "+runOnce, chore{
			title: "a second `covey run --once` with pandas", covey: runOnce, tool: "Python alone", plain: "PYTHONPATH=" + deps + "/pandas python3 frames/main.py",
		}),
		b.choreStep("go", goApp, "(cd go; covey function sdk go; go mod tidy; covey deploy --yes); ("+goBuild+")", chore{
			title: "deploy 30 Go functions, of which one has changed", before: "sed -i s/edit[0-9]*/edit$RANDOM$RANDOM/ go/cmd/f1/main.go",
			covey: "cd go; covey deploy --yes", tool: "`go build`", plain: goBuild,
		}),
		b.choreStep("deploy", scriptApps, "covey deploy --yes ./shared; covey deploy --yes ./many"+settle+"; covey deploy --yes ./shared", chore{
			title: "deploy 30 unchanged Node.js functions of one folder with 5,000 files", covey: "covey deploy --yes ./shared",
			tool: "`tar`", plain: "tar c shared | cat",
		}, chore{
			title: "deploy 300 unchanged Python functions", covey: "covey deploy --yes ./many", tool: "`tar`", plain: "tar c many | cat",
		}),
		{name: "breadth static", nodes: 1, run: b.staticScript},
		b.choreStep("many", manyThings, "covey queue create jobs; covey bucket create files; covey object copy tree files:first/", chore{
			title: "send 20,000 lines to a queue", covey: "covey queue send jobs --lines --file jobs.jsonl",
			tool: "`cp` and `sync`", plain: "cp jobs.jsonl copy.jsonl; sync copy.jsonl",
		}, chore{
			title: "upload a folder of 1,000 files", covey: "covey object copy tree files:$ROUND/", tool: "`cp` and `sync`", plain: "cp -r tree up$ROUND; sync up$ROUND/*",
		}, chore{
			title: "download them", covey: "covey object copy files:first/ down$ROUND", tool: "`cp` and `sync`", plain: "cp -r tree cp$ROUND; sync cp$ROUND/*",
		}),
		b.choreStep("logs", noisyApp, "covey deploy --yes ./noisy; for i in $(seq 0 9); do covey invoke noisy/f$i -d 20000; done; covey -a noisy logs > all.log", chore{
			title: "print 200,000 log lines", covey: "covey -a noisy logs", tool: "`sort`", plain: "sort -s -k1,1 all.log",
		}, chore{
			title: "search them for a Cyrillic word", covey: "covey -a noisy logs --contains ошибка", tool: "`grep -i`", plain: "! LC_ALL=C.UTF-8 grep -i ошибка all.log",
		}, chore{
			title: "print the last ten", covey: "covey -a noisy logs --tail 10", tool: "`tail`", plain: "tail all.log",
		}),
	}
}

// pandasProject needs pandas. The benchmarks have no network, so pack.py turns the installed packages into wheels again.
func pandasProject() map[string]string {
	return map[string]string{
		"frames/main.py":          "import pandas\ndef handler(event, context):\n    return 1\n",
		"frames/requirements.txt": "--no-index\n--find-links ../wheels\npandas\n",
		"pack.py": `import importlib.metadata, sys, zipfile
for d in importlib.metadata.distributions(path=sys.argv[1:]):
    tag = d.read_text("WHEEL").split("Tag: ")[-1].strip()
    with zipfile.ZipFile(f"wheels/{d.name.replace('-', '_')}-{d.version}-{tag}.whl", "w") as wheel:
        for f in d.files:
            if f.suffix != ".pyc" and f.parts[0] != "..":
                wheel.write(f.locate(), str(f))
`,
	}
}

func goApp() map[string]string {
	const module = "github.com/covey-dev/covey"
	files := map[string]string{
		"go/covey.yaml": "app: go\nfunctions:\n",
		"go/go.mod":     "module example.com/app\ngo 1.26.0\nreplace " + module + " => ./.covey/sdk\n",
	}
	for i := range 30 {
		files["go/covey.yaml"] += fmt.Sprintf("  f%d: ./cmd/f%[1]d\n", i)
		files[fmt.Sprintf("go/cmd/f%d/main.go", i)] = fmt.Sprintf(`package main
import ("context"; "%s/plugins/sdk/go")
func main() { covey.ServeJSON(func(context.Context, any) (string, error) { return "f%d edit0", nil }) }
`, module, i)
	}
	return files
}

func scriptApps() map[string]string {
	files := map[string]string{"shared/covey.yaml": "app: shared\nfunctions:\n", "many/covey.yaml": "app: many\ndefaults: {runtime: python}\nfunctions:\n"}
	for i := range 30 {
		files["shared/covey.yaml"] += fmt.Sprintf("  f%d: {folder: code, runtime: nodejs, handler: h%[1]d.handler}\n", i)
		files[fmt.Sprintf("shared/code/h%d.js", i)] = "exports.handler = async () => 1;\n"
	}
	for i := range 5000 {
		files[fmt.Sprintf("shared/code/lib/d%d/m%d.js", i/20, i)] = script(uint64(i), 1000)
	}
	for i := range 300 {
		files["many/covey.yaml"] += fmt.Sprintf("  f%d: {folder: f%[1]d, triggers: {r%[1]d: {route: GET /f%[1]d}}}\n", i)
		files[fmt.Sprintf("many/f%d/main.py", i)] = "def handler(event, context):\n    return 1\n"
	}
	return files
}

func manyThings() map[string]string {
	files := map[string]string{"jobs.jsonl": strings.Repeat(`{"order":17,"item":"seed"}`+"\n", 20_000)}
	for i := range 1000 {
		files[fmt.Sprint("tree/", i)] = script(uint64(i), 4096)
	}
	return files
}

// noisyApp has ten functions, because each may log only about 20,000 lines in one burst.
func noisyApp() map[string]string {
	files := map[string]string{
		"noisy/covey.yaml":   "app: noisy\nfunctions:\n",
		"noisy/code/main.py": "def handler(n, context):\n    print('\\n'.join(f'GET /orders/{i} 200 took {i % 97} ms' for i in range(n)), flush=True)\n",
	}
	for i := range 10 {
		files["noisy/covey.yaml"] += fmt.Sprintf("  f%d: ./code\n", i)
	}
	return files
}

// script returns about so many bytes of JavaScript, which compress about as well as a real bundle.
func script(seed uint64, size int) string {
	random := rand.New(rand.NewPCG(seed, 0))
	var text strings.Builder
	for i := 0; text.Len() < size; i++ {
		fmt.Fprintf(&text, "function f%d(a, b) { return a.x%06x + b[%d]; }\n", i, random.IntN(1<<24), i%91)
	}
	return text.String()
}

// staticNginx takes the address to listen on. It serves files that have been compressed beforehand.
const staticNginx = `daemon off; user root; pid nginx.pid; worker_processes auto; events {}
http { access_log off; sendfile on; gzip_static on; server { listen %s; root site/public; } }
`

// staticScript times the requests of browsers for a script.
func (b *bench) staticScript(ctx context.Context) error {
	w, err := b.newWorkshop(ctx, map[string]string{
		"site/public/app.js": script(0, 500_000),
		"site/covey.yaml":    "name: site\nruntime: static\ntriggers:\n  files: {route: 'GET /{path*}', auth: public, staticDir: public}\n",
	})
	if err != nil {
		return err
	}
	port, err := freePort()
	if err != nil {
		return err
	}
	addr := fmt.Sprint("127.0.0.1:", port)
	_, err = w.run(ctx, "covey deploy --yes ./site; gzip -k site/public/app.js", 0)
	if err := errors.Join(err, os.WriteFile(filepath.Join(w.dir, "nginx.conf"), fmt.Appendf(nil, staticNginx, addr), 0o644)); err != nil {
		return err
	}
	nginx, err := start(exec.Command("/usr/sbin/nginx", "-p", w.dir, "-c", "nginx.conf", "-e", "stderr"))
	if err != nil {
		return fmt.Errorf("%w; run scripts/install-bench-deps", err)
	}
	defer nginx.terminate()
	if err := awaitListener(ctx, addr); err != nil {
		return err
	}
	var ours, theirs []float64
	for range b.plan.rounds {
		covey, coveyErr := thousandRequests(ctx, "http://"+b.cluster.members[0].api+"/app/default/app.js")
		plain, plainErr := thousandRequests(ctx, "http://"+addr+"/app.js")
		if err := errors.Join(coveyErr, plainErr); err != nil {
			return err
		}
		ours = append(ours, covey)
		theirs = append(theirs, plain)
	}
	b.report.add(breadthRow("1,000 requests of a 500 KB script", "nginx, with a file that is compressed already", ours, theirs))
	return nil
}

// thousandRequests returns the seconds that they take from 16 callers.
func thousandRequests(ctx context.Context, url string) (float64, error) {
	out, err := exec.CommandContext(ctx, "wrk", "-t1", "-c16", "-d2s", "-H", "Accept-Encoding: gzip, br", url).CombinedOutput()
	rate := regexp.MustCompile(`Requests/sec:\s+(\S+)`).FindSubmatch(out)
	if err != nil || rate == nil || strings.Contains(string(out), "Non-2xx") {
		return 0, errors.Join(fmt.Errorf("run wrk: %s", out), err)
	}
	perSecond, err := strconv.ParseFloat(string(rate[1]), 64)
	return 1000 / perSecond, err
}
