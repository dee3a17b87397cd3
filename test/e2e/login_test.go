package e2e

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestLoginWorksThroughAnyNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	token := folder(t, "token", operator{t, c.nodes[0].dir}.do("token create --scope deploy --only-app default")) + "/token"
	config := "XDG_CONFIG_HOME=" + t.TempDir()
	laptop := func(args ...string) error {
		_, err := run("env", append([]string{config, coveyBin}, args...)...)
		return err
	}
	if err := laptop("login", "https://"+c.nodes[0].api, "--token-file", token); err != nil {
		t.Fatal(err)
	}
	unknown := strings.Replace(c.nodes[1].api, ":", ":0", 1) // the same node, under an address that it does not advertise
	for _, address := range []string{c.nodes[1].api, unknown} {
		// A node that has just joined may not have its certificate yet.
		testenv.Poll(t, func() error { return laptop("function", "list", "--addr", address) })
	}
	if err := laptop("function", "list", "--addr", "http://"+c.nodes[1].api); err == nil {
		t.Error("the context's token was sent to another address without TLS")
	}
	c.nodes[0].kill()
	testenv.Eventually(t, "a command without the first node", func() error { return laptop("function", "list") })
}
