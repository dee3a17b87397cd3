package release

import (
	"context"
	"os/exec"
	"path"
	"strings"
)

// gitCommit returns the commit that a directory has checked out, with "-dirty" if it differs from it.
func gitCommit(ctx context.Context, dir string) string {
	return git(ctx, dir, "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*")
}

// gitProject names the repository that has a directory, as OWNER/NAME, or returns "". The name is
// the same in every clone, whatever its protocol and credentials.
func gitProject(ctx context.Context, dir string) string {
	return projectOf(git(ctx, dir, "config", "--get", "remote.origin.url"))
}

func projectOf(remote string) string {
	remote, _, _ = strings.Cut(remote[strings.LastIndex(remote, "@")+1:], "?")
	parts := strings.FieldsFunc(strings.ToLower(remote), func(r rune) bool { return r == '/' || r == ':' })
	return strings.TrimSuffix(path.Join(parts[max(len(parts)-2, 0):]...), ".git")
}

// git returns a command's output, or "" if there is no Git or no repository.
func git(ctx context.Context, dir string, args ...string) string {
	if dir == "" {
		return ""
	}
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "core.fsmonitor=false"}, args...)...)
	cmd.Dir = dir
	out, _ := cmd.Output()
	return strings.TrimSpace(string(out))
}
