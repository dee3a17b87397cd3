package builder

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestDurableSDKsHaveTheTestedMajorVersions(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile("../../scripts/install-test-deps")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"@aws/durable-execution-sdk-js@" + durableNodeMajor + ".", "aws-durable-execution-sdk-python==" + durablePythonMajor + "."} {
		if !strings.Contains(string(script), want) {
			t.Errorf("the tests do not install %s", want)
		}
	}
	const own = "aws-durable-execution-sdk-python==2.0.0"
	if got := pythonSDKs("3.12", []string{own}); !slices.Equal(got, []string{"boto3", own}) {
		t.Errorf("with the user's own version, the requirements are %q", got)
	}
}
