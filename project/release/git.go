package release

import (
	"context"
	"path"
	"strings"

	"github.com/covey-dev/covey/project/tool"
)

// gitCommit returns the commit that a directory has checked out, with "-dirty" if it differs from it.
func gitCommit(ctx context.Context, dir string) string {
	return tool.Git(ctx, dir, "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*")
}

// project returns the Project of the spec. It is the same in every clone, whatever its place, protocol and credentials.
func (c *Config) project(ctx context.Context) string {
	project := Project(ctx, c.folder())
	if c.Named || c.File.Dir == "" {
		project, _, _ = strings.Cut(project, ":")
	}
	return project
}

// folder returns the folder of covey.yaml, or else that of the function.
func (c *Config) folder() string {
	if c.File.Dir == "" && len(c.Sources) > 0 {
		return c.Sources[0].Dir
	}
	return c.File.Dir
}

// Project returns REPOSITORY:FOLDER for the covey.yaml in dir, or "" outside Git.
func Project(ctx context.Context, dir string) string {
	repository := projectOf(tool.Git(ctx, dir, "config", "--get", "remote.origin.url"))
	if tool.Git(ctx, dir, "rev-parse", "--is-inside-work-tree") != "true" {
		return repository
	}
	return repository + ":" + path.Clean(tool.Git(ctx, dir, "rev-parse", "--show-prefix"))
}

// projectOf names a repository as OWNER/NAME.
func projectOf(remote string) string {
	remote, _, _ = strings.Cut(remote[strings.LastIndex(remote, "@")+1:], "?")
	parts := strings.FieldsFunc(strings.ToLower(remote), func(r rune) bool { return r == '/' || r == ':' })
	return strings.TrimSuffix(path.Join(parts[max(len(parts)-2, 0):]...), ".git")
}
