package command

import (
	"os"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
)

// target runs the program under test on this runtime. The program keeps its state in
// HOME.
func target(t *testing.T, env frame.Attributes) plugintest.Target {
	target := plugintest.ProcessTarget(plugintest.Process{
		Command: []string{os.Args[0]},
		Env:     []string{envBeRuntime + "=1", "TMPDIR=" + t.TempDir(), "HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH")},
		Setup:   &plugins.Setup{Code: conformance(t), Handler: "conformance", Env: env},
	})
	target.Lacks = append(target.Lacks, plugintest.ReachesPlatform)
	target.LargePayloads = true
	return target
}

func TestConformanceOfProcesses(t *testing.T) {
	t.Parallel()
	suite := target(t, frame.Attributes{{Name: stdio.EnvInitRun, Value: "1"}})
	start := suite.Start
	suite.Start = func(t *testing.T, o plugintest.Options) plugintest.Function {
		return start(t, streaming(o))
	}
	plugintest.Run(t, suite)
}

// streaming asks the runtime to stream when the suite asks the program to.
func streaming(o plugintest.Options) plugintest.Options {
	if o.Env[program.EnvStream] != "" {
		o.Env = map[string]string{program.EnvStream: "1", stdio.EnvStreamOutput: "1"}
	}
	return o
}
