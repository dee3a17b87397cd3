package command

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func TestCommandsThatNeedAShell(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		`./migrate && ./serve`:           true,
		`cd web; npm start`:              true,
		`NODE_ENV=production npm start`:  true,
		`exec gunicorn app:app`:          true,
		`./serve 2>&1`:                   true,
		`sh -c './migrate && ./serve'`:   false,
		`nginx -g "daemon off; pid p;"`:  false,
		`./serve --db=pg://h?a=1&b=2 -v`: false,
		`gunicorn app:create() \; -w 2`:  false,
	} {
		if got := needsShell(command); got != want {
			t.Errorf("%s: got %v", command, got)
		}
	}
}

func TestJavaLearnsTheMemoryLimit(t *testing.T) {
	t.Parallel()
	const name = "JAVA_TOOL_OPTIONS"
	for want, env := range map[string][]frame.Attribute{"-XX:MaxRAM=268435456 ": nil, "-Xmx1g": {{Name: name, Value: "-Xmx1g"}}} {
		setup := new(covey.Setup)
		setup.Memory, setup.Env = 256<<20, env
		setServerEnv(setup, "80")
		if got := setup.Env.Get(name); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
