package build

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxScriptDepth stops scripts that run each other.
const maxScriptDepth = 4

// recognizeWeb reads a Procfile or package.json, and runs the build script of a web app. It returns why it
// has chosen a command, or "".
func (s *Source) recognizeWeb(ctx context.Context, dir string, opts Options) (because string, err error) {
	m := s.Manifest
	file, err := readPackageJSON(dir)
	procfile, other := readText(dir, "Procfile")
	if err := cmp.Or(err, other); err != nil {
		return "", err
	}
	command, next := "", file.Dependencies["next"] != ""
	for _, line := range regexp.MustCompile(`(?m)^([\w-]+):[ \t]*(.*\S)`).FindAllStringSubmatch(procfile, -1) {
		if line[1] == "web" {
			command, because = line[2], "the Procfile has a web process"
		} else {
			sayf(opts.Output, "warning: the Procfile's %s process does not run; deploy its command as a job (runtime: exec, job: true)", line[1])
		}
	}
	switch script := file.startScript(); {
	case m.Handler != "":
		if command+script != "" {
			m.Runtime = manifest.HTTP
		}
		return "", s.runBuildScript(ctx, dir, file, opts)
	case command != "":
	case m.Runtime == "" && !next && exportsHandler(dir):
		if script != "" {
			sayf(opts.Output, "the code exports a handler, so its start script does not run; for a web app, set its command")
		}
		return "", nil
	case script != "":
		command, because = "npm run "+script, "package.json has a "+script+" script"
	case file.text != "" && exists(filepath.Join(dir, "server.js")) && !hasUsualModule(dir):
		command, because = "node server.js", "that is npm's default start script"
	case file.buildScript() != "" && file.isFrontend(dir):
		if err := s.runBuildScript(ctx, dir, file, opts); err != nil {
			return "", err
		}
		return s.useBuildOutput(dir, file, opts), nil
	default:
		return "", nil
	}
	m.Runtime, m.Handler = manifest.HTTP, file.inline(command, 0)
	if regexp.MustCompile("^(\\w+=|exec )|[;&|<>*$`]").MatchString(regexp.MustCompile(`\$PORT\b`).ReplaceAllString(m.Handler, "")) {
		m.Handler = "sh -c '" + strings.ReplaceAll(m.Handler, "'", `'\''`) + "'"
	}
	if err := s.runBuildScript(ctx, dir, file, opts); err != nil || !next {
		return because, err
	}
	return s.useNextBuild(dir)
}

// startScript returns the name of the script that starts a server for production, or "".
func (f packageJSON) startScript() string {
	// pm2 and forever would put the server in the background.
	development := regexp.MustCompile(`^(npx |cross-env |\w+=\S* |(set|export) \S+ ?&& ?)*(vite( (dev|serve|preview|-\S+)|$)|(astro|nuxt|vitepress) dev|(react-scripts|craco|docusaurus|pm2|forever) start|` +
		`(ng|vue-cli-service|webpack|ember) serve|webpack-dev-server|gatsby develop|parcel( serve| \S+html|$)|(@11ty/)?eleventy.* --serve)( |$)`)
	for _, name := range []string{"start:prod", "start"} {
		if script := f.Scripts[name]; script != "" && !development.MatchString(script) {
			return name
		}
	}
	return ""
}

// buildScript returns the name of the script that builds for production, or "".
func (f packageJSON) buildScript() string {
	if f.Scripts["build"] != "" {
		return "build"
	} else if f.Scripts["docs:build"] != "" && slices.Equal(f.names(true), []string{"vitepress"}) {
		return "docs:build"
	}
	return ""
}

// isFrontend reports whether the package in dir has pages to build.
func (f packageJSON) isFrontend(dir string) bool {
	return exists(filepath.Join(dir, "index.html")) || f.usesAny("vite", "vitepress", "astro", "nuxt", "react-scripts", "@angular/cli", "@vue/cli-service",
		"@docusaurus/core", "@11ty/eleventy", "gatsby", "parcel", "webpack-dev-server", "ember-cli")
}

func (f packageJSON) usesAny(packages ...string) bool {
	return slices.ContainsFunc(f.names(true), func(name string) bool { return slices.Contains(packages, name) })
}

// inline replaces the steps of a command that run a script with that script and its pre script, because
// the nodes may lack the tool. It drops the build, which the deploy runs.
func (f packageJSON) inline(command string, depth int) string {
	var steps []string
	elsewhere := false // another package's scripts have the same names
	for step := range strings.SplitSeq(command, " && ") {
		m := regexp.MustCompile(`^(?:npm|pnpm|yarn)(?: run| run-script)? (\S+)$`).FindStringSubmatch(step)
		switch elsewhere = elsewhere || changesDirectory(step); {
		case elsewhere:
			steps = append(steps, step)
		case step == f.Scripts["build"] || m != nil && m[1] == "build":
		case m == nil || f.Scripts[m[1]] == "" || depth == maxScriptDepth || strings.Contains(f.Scripts[m[1]], "npm_"): // only the tool sets those variables
			steps = append(steps, step)
		default:
			steps = append(steps, f.inline(f.Scripts["pre"+m[1]], depth+1), f.inline(f.Scripts[m[1]], depth+1))
		}
	}
	steps = slices.DeleteFunc(steps, func(step string) bool { return step == "" })
	for i := 0; depth > 0 && i < len(steps); i++ {
		steps[i] = regexp.MustCompile(`^nodemon ([\w./]\S*)$`).ReplaceAllString(steps[i], "node $1") // it only watches files
	}
	if elsewhere && depth > 0 {
		return "(" + strings.Join(steps, " && ") + ")"
	}
	return strings.Join(steps, " && ")
}

func changesDirectory(step string) bool { return regexp.MustCompile(`(^|[;(] *)cd `).MatchString(step) }

// useBuildOutput looks for the server or the static site that a frontend framework has built. It returns
// why it has chosen a command, or "".
func (s *Source) useBuildOutput(dir string, file packageJSON, opts Options) (because string) {
	m := s.Manifest
	for _, server := range []struct{ framework, evidence, main string }{
		{"Nitro", ".output/nitro.json", ".output/server/index.mjs"},
		{"SvelteKit", "build/handler.js", "build/index.js"},
		{"Astro", "dist/client", "dist/server/entry.mjs"},
		{"Angular", "angular.json", "dist/*/server/server.mjs"},
	} {
		if found, _ := fs.Glob(os.DirFS(dir), server.main); len(found) == 1 && exists(filepath.Join(dir, server.evidence)) { // the pattern is valid
			m.Runtime, m.Handler = manifest.HTTP, "node "+found[0]
			if server.framework == "Nitro" { // its output holds the packages too
				m.Include, m.NoInstall = append(slices.Clone(m.Include), "/.output"), true
			} else if server.framework == "Angular" {
				m.Exclude = append(slices.Clone(m.Exclude), "/.angular") // the build's cache
			}
			return server.framework + " has built a server"
		}
	}
	if backend := backendOf(dir); backend != "" {
		sayf(opts.Output, "this is no static site, because of %s; if that is a web server, set its command", backend)
		return ""
	}
	patterns := []string{"dist", "dist/*/browser", "build", "_site", ".output/public", ".vitepress/dist", "*/.vitepress/dist"}
	if file.usesAny("gatsby") { // for the others, that folder is a source
		patterns = []string{"public"}
	}
	for _, pattern := range patterns {
		if found, _ := fs.Glob(os.DirFS(dir), pattern+"/index.html"); len(found) == 1 && m.Runtime == "" { // the pattern is valid
			s.useSite(path.Dir(found[0]))
			break
		}
	}
	return ""
}

// useNextBuild selects what to deploy of a Next.js app, and returns why.
func (s *Source) useNextBuild(dir string) (because string, err error) {
	m := s.Manifest
	m.Exclude = append(slices.Clone(m.Exclude), "/.next/dev", "/.next/trace*", "/.next/diagnostics")
	built, _ := readText(dir, ".next/required-server-files.json")
	if output := gjson.Get(built, "config.output").Str; output == "export" && strings.HasPrefix(m.Handler, "next start") {
		exported, _ := readText(dir, ".next/export-detail.json")
		s.useSite(path.Base(cmp.Or(gjson.Get(exported, "outDirectory").Str, "out")))
		return "", nil
	} else if output != "standalone" {
		return "it is a Next.js app", nil
	}
	// Next.js leaves the static files to whoever deploys its standalone server.
	app := filepath.ToSlash(gjson.Get(built, "relativeAppDir").Str)
	s.Path, m.Code, m.NoInstall, m.Handler = filepath.Join(dir, ".next", "standalone"), "", true, "node "+strings.TrimPrefix(app+"/server.js", "/")
	for _, name := range []string{"public", ".next/static"} {
		if to := filepath.Join(s.Path, app, name); exists(filepath.Join(dir, name)) {
			err = errors.Join(err, os.RemoveAll(to), copyProject(filepath.Join(dir, name), to))
		}
	}
	return "Next.js has built a standalone server", err
}

// hasUsualModule reports whether a package has a file in which a handler would be looked for.
func hasUsualModule(dir string) bool {
	return slices.ContainsFunc(usualModules, func(name string) bool {
		found, _ := fs.Glob(os.DirFS(dir), name+".*[jt]s") // the pattern is valid
		return len(found) > 0
	})
}

// exportsHandler reports whether a package has a function in one of the usual files.
func exportsHandler(dir string) bool {
	export := regexp.MustCompile(`exports(\.|\s*=\s*\{[^}]*)handler\b|export\s+((async\s+)?function|const|let|\{[^}]*)\s*\bhandler\b|export\s+default\s*\{`)
	for _, name := range usualModules {
		for _, ext := range slices.Concat(nodeExtensions, typeScriptExtensions) {
			if text, _ := readText(dir, name+ext); export.MatchString(text) { // packaging reports an unreadable file
				return true
			}
		}
	}
	return false
}

// runBuildScript runs the build scripts of a web app and of the members of its workspace that it uses, unless
// a build command replaces them.
func (s *Source) runBuildScript(ctx context.Context, dir string, file packageJSON, opts Options) error {
	if file.text == "" || s.Manifest.Build != "" || s.Manifest.NoInstall {
		return nil
	}
	p, err := findNodeProject(dir)
	if file.buildScript() == "" {
		if err != nil || !p.workspace {
			return nil // the installation reports the error, if there is one
		} else if top, _ := readPackageJSON(p.root); top.buildScript() == "" && !p.isCurrent() {
			return nil
		}
	}
	if err == nil {
		err = needTool(p.tool, "the build script")
	}
	if err == nil && !p.isCurrent() && len(file.names(true)) > 0 {
		var notes string
		notes, err = p.installHere(ctx, wire.Platform{OS: runtime.GOOS, Arch: runtime.GOARCH}, true, opts.Output)
		sayf(opts.Output, "%sinstalled the packages for the build", notes)
	}
	if err != nil {
		return err
	}
	for _, at := range closure(dir, true) {
		member := !isInstalled(at) && isWithin(p.root, at) && isMember(p.root, at, p.members)
		if file, _ := readPackageJSON(at); file.buildScript() != "" && (at == dir || member) && err == nil { // the tool has read it
			sayf(opts.Output, "running `%s run %s` in %s", p.tool, file.buildScript(), filepath.Base(at))
			err = runTool(ctx, at, opts.Output, p.tool, "run", file.buildScript())
		}
	}
	return err
}
