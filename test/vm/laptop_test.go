package vm

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
)

// laptop is the operator's computer. It is outside the guests, where commands are quick.
type laptop struct {
	t           *testing.T
	home, token string
}

// logIn creates a token on a node, and logs in there.
func logIn(g *guest) *laptop {
	l := &laptop{t: g.t, home: g.t.TempDir(), token: g.run("sudo covey token create --scope admin")}
	l.covey("login", g.api(), "--token-file", folder(g.t, "token", l.token)+"/token")
	return l
}

func (l *laptop) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, program(l.t, "cmd/covey"), args...)
	cmd.Env = []string{"HOME=" + l.home, "PATH=" + os.Getenv("PATH")}
	return output(cmd)
}

// covey runs a command that must succeed.
func (l *laptop) covey(args ...string) string {
	l.t.Helper()
	out, err := l.try(args...)
	check(l.t, err)
	return out
}

func (l *laptop) deploy(args ...string) {
	l.t.Helper()
	l.covey(append([]string{"deploy", "--set", "startTimeout=2m", "--timeout", "4m"}, args...)...)
}

// invoke returns a function's response, or the error.
func (l *laptop) invoke(function, event string) string {
	out, err := l.try("invoke", function, "-d", event)
	if err != nil {
		return err.Error()
	}
	return out
}

func (l *laptop) client(guests ...*guest) *client.Client {
	cfg := client.DefaultConfig()
	cfg.Token, cfg.DialTimeout = l.token, 10*time.Second
	for _, g := range guests {
		cfg.Addresses = append(cfg.Addresses, g.api())
	}
	c, err := client.New(cfg)
	check(l.t, err)
	l.t.Cleanup(c.Close)
	return c
}

// awaitHealthy waits until each node sees all of them vote in both Raft groups.
func (l *laptop) awaitHealthy(guests ...*guest) {
	l.t.Helper()
	for _, g := range guests {
		c := l.client(g)
		await(l.t, "the status of "+g.name, func() error {
			status, err := c.Status(l.t.Context())
			if err != nil {
				return err
			}
			healthy := len(status.Groups) == 2 && status.Alive == len(guests) && status.FaultTolerance == len(guests)/2
			for _, group := range status.Groups {
				healthy = healthy && group.Leader != "" && group.Healthy == len(guests)
			}
			if !healthy {
				return fmt.Errorf("%+v", status)
			}
			return nil
		})
	}
}

// program returns a main package that scripts/test-vm has built.
func program(t *testing.T, pkg string) string {
	return filepath.Join(given(t, "COVEY_TEST_PROGRAMS"), pkg, filepath.Base(pkg))
}

// folder returns a new directory with executable files, given as pairs of name and content.
func folder(t *testing.T, files ...string) string {
	dir := t.TempDir()
	for i := 0; i < len(files); i += 2 {
		check(t, os.WriteFile(filepath.Join(dir, files[i]), []byte(files[i+1]), 0o755))
	}
	return dir
}

// expect logs a point that holds, so that a long run shows its progress.
func expect(t *testing.T, point, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("WRONG %s: got %q, want %q", point, got, want)
		return
	}
	t.Log("ok", point)
}

// expectPart is expect for a part of the text.
func expectPart(t *testing.T, point, got, part string) {
	t.Helper()
	if strings.Contains(got, part) {
		got = part
	}
	expect(t, point, got, part)
}
