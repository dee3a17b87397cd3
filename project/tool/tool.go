// Package tool starts a project's own programs on the user's computer: package managers, compilers and build
// scripts. They get the function's variables, and never Covey's credentials. They run without a sandbox.
package tool

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/project"
)

// accessKeyPrefix starts the IDs of the access keys that Covey issues.
const accessKeyPrefix = "CVKA"

// Command returns a command that runs in dir with the function's variables. It lacks Covey's credentials,
// because it may run other people's code.
func Command(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.WaitDelay = 5 * time.Second
	ownKey := strings.HasPrefix(os.Getenv("AWS_ACCESS_KEY_ID"), accessKeyPrefix)
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "COVEY_") || ownKey && strings.HasPrefix(v, "AWS_")
	})
	cmd.Env = append(cmd.Env, Variables(ctx)...)
	cmd.Env = append(cmd.Env, "PIP_ROOT_USER_ACTION=ignore", "PIP_DISABLE_PIP_VERSION_CHECK=1", "PIP_REQUIRE_VIRTUALENV=0", "PIP_USER=0",
		"npm_config_update_notifier=false", "YARN_NODE_LINKER=node-modules")
	return cmd
}

// Run runs a program in dir.
func Run(ctx context.Context, dir string, output io.Writer, args ...string) error {
	cmd := Command(ctx, dir, args...)
	cmd.Stdout = output
	cmd.Stderr = output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return nil
}

// Need refuses a project whose own tool is missing. Another tool could install other packages.
func Need(name, because string) error {
	if _, err := exec.LookPath(name); err != nil {
		return project.Inputf("%s needs %s, which is not on the PATH; install it, or install the packages yourself and use --set noInstall=true", because, name)
	}
	return nil
}
