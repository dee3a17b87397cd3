package nodejs_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationGuideRuns runs every handler in the JavaScript guide, and its unit
// test against the first handler.
func TestIntegrationGuideRuns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/guides/nodejs.md")
	if err != nil {
		t.Fatal(err)
	}
	programs := regexp.MustCompile("(?s)```js(?: file=\\S+)?\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	cases := []struct{ payload, want string }{
		{`{"name": "quail"}`, `{"greeting":"Hello, quail!"}`},
		{`{"from": 3}`, "3\n2\n1\n"},
		{`{"items": ["egg", "nest"]}`, `{"total":8}`},
		{`{"sensor": "roof", "value": 20}`, `{"total":120}`},
	}
	if len(programs) != len(cases)+1 {
		t.Fatalf("the guide has %d programs, and this test knows %d", len(programs), len(cases)+1)
	}
	platform := &plugintest.Platform{}
	platform.Put("table/totals/roof", []byte("100"))
	for n, c := range cases {
		file := "index.mjs"
		if strings.Contains(programs[n][1], "require(") {
			file = "index.js"
		}
		i := prewarm(t, plugins.ConnConfig{Host: func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
			if call.Op != plugins.OpInvoke {
				return platform.Host(ctx, call)
			}
			reply := &plugins.HostReply{Body: []byte(`{"price":4}`)}
			reply.ContentType = "application/json"
			return reply, nil
		}})
		i.load(t, plugins.Setup{Code: writeDir(t, map[string]string{file: programs[n][1]})})
		if _, body, err := i.invoke(t, plugins.Call{Body: []byte(c.payload)}); err != nil || string(body) != c.want {
			t.Errorf("program %d: got %q, %v", n, body, err)
		}
	}
	if sent := platform.Sent(); len(sent) != 1 || sent[0].Target != "topic/alarms" {
		t.Errorf("sent %+v", sent)
	}
	runtime := install(t)
	dir := filepath.Join(filepath.Dir(runtime), "task")
	files := map[string]string{"index.mjs": programs[0][1], "index.test.mjs": programs[len(cases)][1]}
	if err := os.CopyFS(dir, os.DirFS(writeDir(t, files))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(interpreter(t), "--test", "index.test.mjs")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
