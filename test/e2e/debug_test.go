package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"
	"golang.org/x/net/websocket"

	"github.com/covey-dev/covey/test/testenv"
)

// Each program sets total to 42, and has a line that is marked for the breakpoint.
const (
	debuggedJS     = "exports.handler = async () => {\n  const total = 6 * 7;\n  return total; // break\n};\n"
	debuggedPython = "def handler(event, context):\n    total = 6 * 7\n    return total  # break\n"

	debuggedJSServer     = "require('http').createServer((req, res) => {\n  const total = 6 * 7;\n  res.end(String(total)); // break\n}).listen(process.env.PORT);\n"
	debuggedPythonServer = `import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        total = 6 * 7
        self.send_response(200)  # break
        self.end_headers()
        self.wfile.write(b"%d" % total)
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
`
	debuggedGoServer = `package main

import (
	"fmt"
	"net/http"
	"os"
)

func main() {
	panic(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		total := 6 * 7
		fmt.Fprint(w, total) // break
	})))
}
`
)

func TestIntegrationDebuggersStopAtABreakpoint(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	env := []string{
		"PATH=" + testenv.Dependency(t, "delve") + "/bin:" + os.Getenv("PATH"), "XDG_CONFIG_HOME=" + t.TempDir(),
		"PIP_NO_INDEX=1", "PIP_FIND_LINKS=" + testenv.Dependency(t, "debugpy-wheels"),
	}
	for name, c := range map[string]struct{ settings, file, code string }{
		"nodejs":        {"runtime: nodejs", "index.js", debuggedJS},
		"nodejs-lambda": {"runtime: lambda\nhandler: index.handler", "index.js", debuggedJS},
		"nodejs-server": {"command: node server.js", "server.js", debuggedJSServer},
		"python":        {"runtime: python", "main.py", debuggedPython},
		"python-lambda": {"runtime: lambda\nhandler: main.handler", "main.py", debuggedPython},
		"python-server": {"command: python3 main.py", "main.py", debuggedPythonServer},
		"go-server":     {"runtime: http", "main.go", debuggedGoServer},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := folder(t, "covey.yaml", "name: f\ntimeout: 1s\n"+c.settings, c.file, c.code)
			if c.file == "main.go" {
				check(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module f\n"), 0o600))
			}
			printed := startDebugging(t, dir, env)
			address, url := printed(`listens on (127\.0\.0\.1:\d+)`), printed(`(?m)^(http://\S+)$`)
			line := strings.Count(c.code[:strings.Index(c.code, " break")], "\n") + 1
			debugOnce := func() {
				attach := attachDAP
				if filepath.Ext(c.file) == ".js" {
					attach = attachInspector
				}
				d := attach(t, address, filepath.Join(dir, c.file), line)
				response := make(chan string, 1)
				go func() { response <- postEmpty(url) }() // ends with covey run
				if total := d.awaitVariable("total"); total != "42" {
					t.Errorf("total is %q", total)
				}
				select {
				case early := <-response:
					t.Fatalf("the paused call has ended: %s", early)
				case <-time.After(testenv.Size(2*time.Second, time.Minute)): // beyond its timeout, or its health checks
				}
				d.resume()
				if got := <-response; strings.TrimSpace(got) != "42" {
					t.Errorf("the response is %q", got)
				}
			}
			debugOnce()
			check(t, os.WriteFile(filepath.Join(dir, c.file), []byte(c.code+"\n"), 0o600))
			printed(`(version 2 is ready)`)
			debugOnce()
		})
	}
}

// startDebugging runs `covey run --debug`. The result waits for a pattern in its output, and returns its group.
func startDebugging(t *testing.T, dir string, env []string) (printed func(pattern string) string) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	check(t, err)
	cmd := exec.Command(coveyBin, "run", dir, "--debug")
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = log, log
	check(t, startProcess(cmd))
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		err := cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() || err != nil {
			t.Errorf("covey run: %v\n%s", err, text)
		}
		_ = log.Close()
	})
	return func(pattern string) string {
		var match [][]byte
		testenv.Within(t, 5*time.Minute, "covey run prints "+pattern, func() error { // Go compiles its library anew
			text, _ := os.ReadFile(log.Name())
			if bytes.Contains(text, []byte("\ncovey: ")) {
				t.FailNow() // the cleanup shows the error
			}
			if match = regexp.MustCompile(pattern).FindSubmatch(text); match == nil {
				return fmt.Errorf("it has printed: %s", text)
			}
			return nil
		})
		return string(match[1])
	}
}

func postEmpty(url string) string {
	resp, err := http.Post(url, "application/json", strings.NewReader("{}"))
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

// debugSession is a debugger's client with one breakpoint.
type debugSession struct {
	// awaitVariable waits for the breakpoint, and evaluates a name there.
	awaitVariable func(name string) string
	resume        func()
}

// messages reads a protocol's JSON messages, and keeps those that arrive before they are awaited.
type messages struct {
	t       *testing.T
	receive func() (string, error)
	early   []gjson.Result
}

// await returns the first message with a value at a path.
func (m *messages) await(path, value string) gjson.Result {
	m.t.Helper()
	for i := 0; ; i++ {
		if i == len(m.early) {
			text, err := m.receive()
			if err != nil {
				m.t.Fatalf("wait for %s %s: %v, after %.3000s", path, value, err, m.early)
			}
			m.early = append(m.early, gjson.Parse(text))
		}
		if found := m.early[i]; found.Get(path).String() == value {
			m.early[i] = gjson.Result{}
			return found
		}
	}
}

// attachDAP speaks the Debug Adapter Protocol, as VS Code does to debugpy and Delve.
func attachDAP(t *testing.T, address, file string, line int) debugSession {
	conn, err := net.Dial("tcp", address)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(3 * time.Minute))
	in := bufio.NewReader(conn)
	m := &messages{t: t, receive: func() (string, error) {
		header, err := textproto.NewReader(in).ReadMIMEHeader()
		if err != nil {
			return "", err
		}
		size, _ := strconv.Atoi(header.Get("Content-Length"))
		body := make([]byte, size)
		_, err = io.ReadFull(in, body)
		return string(body), err
	}}
	seq := 0
	send := func(command string, arguments object) string {
		seq++
		text, _ := json.Marshal(object{"seq": seq, "type": "request", "command": command, "arguments": arguments})
		_, err := fmt.Fprintf(conn, "Content-Length: %d\r\n\r\n%s", len(text), text)
		check(t, err)
		return strconv.Itoa(seq)
	}
	ask := func(command string, arguments object) gjson.Result {
		reply := m.await("request_seq", send(command, arguments))
		if !reply.Get("success").Bool() {
			t.Fatalf("%s: %s", command, reply.Raw)
		}
		return reply.Get("body")
	}
	ask("initialize", object{"adapterID": "test", "linesStartAt1": true, "columnsStartAt1": true, "pathFormat": "path"})
	send("attach", object{"mode": "remote", "pathMappings": []object{{"localRoot": filepath.Dir(file), "remoteRoot": "/var/task"}}})
	m.await("event", "initialized")
	ask("setBreakpoints", object{"source": object{"path": file}, "breakpoints": []object{{"line": line}}})
	ask("configurationDone", object{})
	var thread int64
	return debugSession{
		awaitVariable: func(name string) string {
			thread = m.await("body.reason", "breakpoint").Get("body.threadId").Int()
			frame := ask("stackTrace", object{"threadId": thread}).Get("stackFrames.0.id").Int()
			return ask("evaluate", object{"expression": name, "frameId": frame, "context": "watch"}).Get("result").String()
		},
		resume: func() { ask("continue", object{"threadId": thread}) },
	}
}

// attachInspector speaks the Chrome DevTools Protocol.
func attachInspector(t *testing.T, address, file string, line int) debugSession {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + address + "/json/list")
	check(t, err)
	defer resp.Body.Close()
	targets, err := io.ReadAll(resp.Body)
	check(t, err)
	conn, err := websocket.Dial(gjson.GetBytes(targets, "0.webSocketDebuggerUrl").String(), "", "http://"+address)
	check(t, err)
	_ = conn.SetDeadline(time.Now().Add(3 * time.Minute))
	m := &messages{t: t, receive: func() (text string, err error) {
		err = websocket.Message.Receive(conn, &text)
		return text, err
	}}
	id := 0
	ask := func(method string, params object) gjson.Result {
		id++
		check(t, websocket.JSON.Send(conn, object{"id": id, "method": method, "params": params}))
		return m.await("id", strconv.Itoa(id)).Get("result")
	}
	t.Cleanup(func() { _ = conn.Close() })
	ask("Debugger.enable", object{})
	ask("Debugger.setBreakpointByUrl", object{"urlRegex": "/var/task/" + filepath.Base(file) + "$", "lineNumber": line - 1})
	return debugSession{
		awaitVariable: func(name string) string {
			frame := m.await("method", "Debugger.paused").Get("params.callFrames.0.callFrameId").String()
			return ask("Debugger.evaluateOnCallFrame", object{"callFrameId": frame, "expression": name}).Get("result.value").String()
		},
		resume: func() { ask("Debugger.resume", object{}) },
	}
}
