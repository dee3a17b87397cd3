package tool

import (
	"context"
	"os/exec"
	"strings"
	"time"
)

// gitTimeout limits a question to Git, which only reads local files.
const gitTimeout = time.Minute

// Git returns a command's output, or "" if there is no Git or no repository.
func Git(ctx context.Context, dir string, args ...string) string {
	if dir == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, gitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "core.fsmonitor=false"}, args...)...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	out, _ := cmd.Output()
	return strings.TrimSpace(string(out))
}
