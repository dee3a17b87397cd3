package python_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationGuideRuns runs every handler in the Python guide, and its unit test
// against the first handler.
func TestIntegrationGuideRuns(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/guides/python.md")
	if err != nil {
		t.Fatal(err)
	}
	programs := regexp.MustCompile("(?s)```python(?: file=\\S+)?\n(.*?)```").FindAllSubmatch(guide, -1)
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
	host := func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		if call.Op != plugins.OpInvoke {
			return platform.Host(ctx, call)
		}
		return &plugins.HostReply{Body: []byte(`{"price": 4}`)}, nil
	}
	folders := make([]string, len(cases))
	for i, c := range cases {
		folders[i] = t.TempDir()
		if err := os.WriteFile(filepath.Join(folders[i], "main.py"), programs[i][1], 0o644); err != nil {
			t.Fatal(err)
		}
		f := load(t, "", host, func(s *plugins.Setup) { s.Code = folders[i] })
		want(t, f.must(c.payload), c.want)
	}
	if sent := platform.Sent(); len(sent) != 1 || sent[0].Target != "topic/alarms" {
		t.Errorf("sent %+v", sent)
	}
	if err := os.WriteFile(filepath.Join(folders[0], "test_main.py"), programs[len(cases)][1], 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), interpreter, "-B", "-m", "unittest", "-v")
	cmd.Dir = folders[0]
	cmd.Env = []string{"PYTHONPATH=" + filepath.Join(install(t), "lib")}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
