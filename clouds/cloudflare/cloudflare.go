// Package cloudflare packages a Wrangler project, which Covey then runs on Cloudflare's own engine.
//
// This package runs the project's build and Wrangler's bundler. Package wrangler reads Wrangler's file, and
// translates it into settings, triggers and sources. Package workerd runs the engine in an instance. Package
// sqldump moves D1 databases in and out, and sqlscript splits their SQL.
package cloudflare

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/shellword"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/npm"
)

// Builder returns how a deploy recognizes and packages a Worker.
func Builder() builder.Cloud {
	return builder.Cloud{Runtime: runtimeinfo.Workerd, Files: wrangler.Files, Recognize: recognize, BeforeBuild: beforeBuild, Package: pack}
}

// source is a function's folder that may hold a Worker.
type source struct{ *builder.Source }

// recognize accepts a Worker that the engine can run, once it is clear which environment and which build it needs.
func recognize(of *builder.Source, dir, file string, opts builder.Options) (because string, _ error) {
	s := source{of}
	c, err := wrangler.Read(filepath.Join(dir, file), s.env())
	if err != nil {
		return "", &project.InputError{Err: err}
	}
	pages := c.Get("pages_build_output_dir").Str
	pkg, _ := npm.ReadPackage(dir) // the builder has read it
	usual := chosenEnv(pkg, "deploy")
	undecided := c.Env == "" && !s.Manifest.HasEnv(wrangler.EnvVariable)
	switch {
	case pages != "" && (project.Find(dir, "functions") != "" || project.Exists(filepath.Join(c.Path(pages), "_worker.js"))):
		return "", project.Inputf("%s describes Cloudflare Pages with Functions; make it a Worker with assets, as Cloudflare's guide to migrating from Pages says", file)
	case pages != "":
		return "", builder.Propose(dir, file+" for Pages", builder.StaticSite("it has no code"), wire.ProposedSetting{Name: "code", Value: pages, Reason: "these are its files"})
	case filepath.Ext(c.Get("main").Str) == ".py":
		return "", project.Inputf("%s describes a Python Worker, which only Cloudflare runs; call your code from a handler(event, context), and set runtime: python", file)
	case undecided && slices.Contains(c.Envs, usual):
		return "", &builder.Proposal{
			Cause:    project.Inputf("%s has the environments %q, and nothing selects one", file, c.Envs),
			Settings: []wire.ProposedSetting{{Name: "env." + wrangler.EnvVariable, Value: usual, Reason: `the project's deploy script uses it; "" selects the top level`}},
		}
	case undecided && len(c.Envs) > 0:
		project.Sayf(opts.Output, "note: using the top level of %s; for one of %q, set env.%s", file, c.Envs, wrangler.EnvVariable)
	}
	return file + " describes a Worker", s.proposeBuild(c.File, opts)
}

// files returns the Wrangler files of the function, given the first.
func (s source) files(first string) (all []string) {
	for _, file := range append([]string{first}, s.Manifest.Workers...) {
		all = append(all, project.Resolve(project.RealPath(s.Dir), file))
	}
	return all
}

// proposeBuild returns a [*builder.Proposal] if the Workers' build scripts would not make them, or would do more than that.
func (s source) proposeBuild(first string, opts builder.Options) error {
	if s.Manifest.Build != "" || s.Manifest.NoInstall {
		return nil
	}
	var all, doubtful []string
	var unusual string
	for _, file := range s.files(first) {
		dir := filepath.Dir(file)
		pkg, err := npm.ReadPackage(dir)
		if err != nil {
			return err
		} else if len(pkg.Scripts) == 0 {
			continue
		}
		p, err := npm.Find(dir)
		if err != nil {
			return err
		}
		steps, usual := workerBuild(pkg, s.env(), p.Tool())
		if !usual {
			unusual = dir
		}
		for _, text := range textsOf(steps, remote) {
			if !strings.Contains(text, "d1 migrations apply") { // the deploy does that
				project.Sayf(opts.Output, "note: Covey does not run `%s` of package.json, which acts outside this machine", text)
			}
		}
		doubtful = append(doubtful, textsOf(steps, unknown)...)
		commands := textsOf(steps, builds, unknown)
		command := asScript(commands, p.Tool())
		if folder, _ := filepath.Rel(project.RealPath(s.Dir), dir); folder != "." { // both are absolute
			command = fmt.Sprintf("(cd %s && %s)", shellword.Quote(folder), command)
		}
		if len(commands) > 0 && !slices.Contains(all, command) {
			all = append(all, command)
		}
	}
	if unusual == "" {
		return nil
	}
	proposal := &builder.Proposal{
		Cause: project.Inputf("%s releases the Worker with a script that also publishes it, so Covey needs a build command", filepath.Join(unusual, "package.json")),
		Settings: []wire.ProposedSetting{{
			Name: "build", Value: cmp.Or(strings.Join(all, " && "), "true"), Reason: "the project's scripts do this before they publish",
		}},
	}
	if doubtful != nil {
		proposal.Obstacle = fmt.Sprintf("Covey cannot tell what `%s` does. Leave out any command that changes something on Cloudflare.", strings.Join(doubtful, "`, `"))
	}
	return proposal
}
