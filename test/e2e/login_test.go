package e2e

import (
	"strings"
	"testing"
	"time"
)

func TestLoginWorksThroughAnyNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, 10*time.Second)
	token := folder(t, "token", c.covey("token", "create", "--scope", "deploy", "--only-app", "default")) + "/token"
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
		if err := laptop("function", "list", "--addr", address); err != nil {
			t.Error(err)
		}
	}
	if err := laptop("function", "list", "--addr", "http://"+c.nodes[1].api); err == nil {
		t.Error("the context's token was sent to another address without TLS")
	}
	c.nodes[0].kill()
	await(t, 5*time.Second, "a command without the first node", func() error { return laptop("function", "list") })
}
