package build

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/node/client/wire"
)

// recognize looks for a project that says how it is built and started, builds it, and returns a copy
// of s with the runtime and the command. It changes nothing that the manifest states.
func (s *Source) recognize(ctx context.Context, opts Options) (_ *Source, err error) {
	own, m := *s, *s.Manifest
	s, own.Manifest = &own, &m
	at := s.Path
	if m.Code != "" {
		at = filepath.Join(s.Dir, filepath.FromSlash(m.Code))
	}
	if at, err = filepath.Abs(at); err != nil {
		return nil, err
	}
	web, because := m.Runtime == manifest.HTTP || m.Runtime == "" && (m.Handler == "" || strings.Contains(m.Handler, " ")), ""
	switch {
	case exists(filepath.Join(at, "Cargo.toml")) && m.Build == "" && !m.NoInstall && (m.Handler == "" || m.Runtime == manifest.Lambda):
		if at, err = cargoBuild(ctx, at, opts); err == nil && !s.asBootstrap(at, opts) {
			s.Path, m.Code, m.Runtime, because = at, "", cmp.Or(m.Runtime, manifest.HTTP), "the crate does not use Lambda's runtime"
		}
	case filepath.Ext(at) == ".jar" && web && isExecutableJar(at):
		m.Runtime, m.Handler, because = manifest.HTTP, cmp.Or(m.Handler, "java -Dserver.port=$PORT -jar "+filepath.Base(at)), "the jar has a Main-Class"
	case !exists(at + "/."):
		s.asBootstrap(at, opts)
	case web:
		because, err = s.recognizeWeb(ctx, at, opts)
	}
	if because != "" && err == nil {
		sayf(opts.Output, "runtime %s, because %s", strings.TrimSuffix(m.Runtime+" with the command `"+m.Handler+"`", " with the command ``"), because)
	}
	return s, err
}

// asBootstrap makes a program the source, under the name that Lambda expects, if it is a client of Lambda's runtime API.
func (s *Source) asBootstrap(path string, opts Options) bool {
	m := s.Manifest
	if m.Runtime != "" && m.Runtime != manifest.Lambda || filepath.Base(path) == bootstrap || m.Runtime == "" && m.Handler != "" || linksModule(path, coveyModule) {
		return false
	} else if !(&target{files: os.DirFS(filepath.Dir(path))}).isELF(filepath.Base(path)) {
		return false
	}
	program, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(program, []byte("AWS_LAMBDA_RUNTIME_API")) || os.WriteFile(filepath.Join(opts.Dir, bootstrap), program, 0o755) != nil {
		return false // packaging reports a file that cannot be read
	}
	sayf(opts.Output, "runtime lambda, because %s uses Lambda's runtime API", filepath.Base(path))
	s.Path, m.Code, m.Runtime = filepath.Join(opts.Dir, bootstrap), "", manifest.Lambda
	return true
}

// cargoBuild builds a crate for the first of the nodes' platforms, and returns its program.
func cargoBuild(ctx context.Context, dir string, opts Options) (string, error) {
	if err := needTool("cargo", "Cargo.toml"); err != nil {
		return "", err
	}
	args := []string{"cargo", "build", "--release", "--message-format=json-render-diagnostics"}
	for at := range ancestors(dir) {
		if exists(filepath.Join(at, "Cargo.lock")) {
			args = append(args, "--locked")
			break
		}
	}
	if p := opts.targets("")[0]; p.OS != runtime.GOOS || p.Arch != runtime.GOARCH {
		args = append(args, "--target="+machineOf(p)+"-unknown-linux-gnu")
	}
	cmd := tool(ctx, dir, args...)
	cmd.Stderr = opts.Output
	messages, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build %s with cargo: %w", dir, err)
	}
	programs := slices.DeleteFunc(texts(string(messages), "..#.executable"), func(path string) bool { return path == "" })
	if len(programs) != 1 {
		return "", inputf("%s has %d programs; set build to cargo's command and code to the program, in %s", dir, len(programs), manifest.FileName)
	}
	return programs[0], nil
}

func isExecutableJar(path string) bool {
	jar, err := zip.OpenReader(path)
	if err != nil {
		return false
	}
	defer jar.Close() // read-only
	text, _ := fs.ReadFile(jar, "META-INF/MANIFEST.MF")
	_, err = fs.Stat(jar, "com/amazonaws/services/lambda/runtime/Context.class")
	return err != nil && regexp.MustCompile(`(?m)^Main-Class:`).Match(text)
}

// recognizeWeb reads a Procfile or a start script, and returns why it takes dir for a web app, or "".
func (s *Source) recognizeWeb(ctx context.Context, dir string, opts Options) (because string, err error) {
	m := s.Manifest
	file, err := readPackageJSON(dir)
	procfile, other := readText(dir, "Procfile")
	if err := cmp.Or(err, other); err != nil {
		return "", err
	}
	command, next := file.Scripts["start"], file.Dependencies["next"] != ""
	if line := regexp.MustCompile(`(?m)^web:\s*(.*\S)`).FindStringSubmatch(procfile); line != nil {
		command, because = line[1], "the Procfile has a web process"
	} else if command != "" && (m.Runtime != "" || next || !exportsHandler(dir)) {
		because = "package.json has a start script"
	} else {
		return "", nil
	}
	if regexp.MustCompile(`^(npm|pnpm|yarn)( run)? start$`).MatchString(command) && file.Scripts["start"] != "" { // the nodes may lack the tool
		command = file.Scripts["start"]
	}
	if m.Runtime = manifest.HTTP; m.Handler != "" {
		return "", s.runBuildScript(ctx, dir, file, opts, next)
	} else if m.Handler = command; regexp.MustCompile(`^\w+=|[;&|<>*]|\$[^P]`).MatchString(command) {
		m.Handler = "sh -c '" + strings.ReplaceAll(command, "'", `'\''`) + "'"
	}
	if err := s.runBuildScript(ctx, dir, file, opts, true); err != nil || !next {
		return because, err
	}
	m.Exclude = append(slices.Clone(m.Exclude), "/.next/dev", "/.next/trace*", "/.next/diagnostics")
	built, _ := readText(dir, ".next/required-server-files.json")
	if gjson.Get(built, "config.output").Str != "standalone" {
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

// runBuildScript runs a web app's build script in its own directory, if it is wanted and no build command replaces it.
func (s *Source) runBuildScript(ctx context.Context, dir string, file packageJSON, opts Options, wanted bool) error {
	if !wanted || file.Scripts["build"] == "" || s.Manifest.Build != "" || s.Manifest.NoInstall {
		return nil
	}
	dir, _ = filepath.EvalSymlinks(dir) // it was just read
	p, err := findNodeProject(dir)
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
	sayf(opts.Output, "running `%s run build`", p.tool)
	return runTool(ctx, dir, opts.Output, p.tool, "run", "build")
}
