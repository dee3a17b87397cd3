package cloudformation

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationPolicyAuthorizerDecidesAsAPIGateway(t *testing.T) {
	testenv.Slow(t)
	node := testenv.Program(t, "node")
	t.Parallel()
	const script = `import { handler } from './apipolicy.mjs';
		console.log = () => {};
		for (const sourceIp of ['192.0.2.7', '198.51.100.1', '2001:db8::1', '10.0.0.1', '::1', '']) {
			process.stdout.write((await handler({ requestContext: { identity: { sourceIp } } })).isAuthorized ? 'y' : 'n');
		}`
	const past, future = `"2001-01-01T00:00:00Z"`, `"2999-01-01T00:00:00Z"`
	for policy, want := range map[string]string{
		`[{"effect":"Allow"},{"effect":"Deny","notFrom":["192.0.2.0/24","2001:db8::/32","10.0.0.0/8"]}]`: "ynynnn",
		`[{"effect":"Allow"},{"effect":"Deny","from":["192.0.2.7/32"]}]`:                                 "nyynnn",
		`[{"effect":"Allow","from":["198.51.100.0/24"],"after":` + past + `}]`:                           "nynnnn",
		`[{"effect":"Allow","after":` + past + `,"before":` + future + `}]`:                              "yyyyyy",
		`[{"effect":"Allow","before":` + past + `},{"effect":"Allow","after":` + future + `}]`:           "nnnnnn",
		`[{"effect":"Deny","before":` + past + `}]`:                                                      "nnnnnn",
		`[{"effect":"Allow","from":["::/0"]}]`:                                                           "nnynnn",
	} {
		cmd := exec.CommandContext(t.Context(), node, "--input-type=module")
		cmd.Stdin = strings.NewReader(script)
		cmd.Env = append(os.Environ(), "POLICY="+policy)
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != want {
			t.Errorf("%s admits %s, want %s: %v", policy, got, want, err)
		}
	}
}
