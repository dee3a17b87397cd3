package build

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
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
	web, because := m.Runtime == manifest.HTTP || m.Runtime == "" && (m.Handler == "" || hasCommand(&m)), ""
	switch {
	case exists(filepath.Join(at, "Cargo.toml")) && m.Build == "" && !m.NoInstall && (m.Handler == "" || m.Runtime == manifest.Lambda):
		if at, err = cargoBuild(ctx, at, opts); err == nil && !s.asBootstrap(at, opts) {
			s.Path, m.Code, m.Runtime, because = at, "", cmp.Or(m.Runtime, manifest.HTTP), "the crate does not use Lambda's runtime"
		}
	case filepath.Ext(at) == ".jar" && web && isExecutableJar(at):
		m.Runtime, m.Handler, because = manifest.HTTP, cmp.Or(m.Handler, "java -Dserver.port=$PORT -jar "+filepath.Base(at)), "the jar has a Main-Class"
	case !exists(at + "/."):
		s.asBootstrap(at, opts)
	case web && aspNetAssembly(at) != "":
		m.Runtime, m.Handler, because = manifest.HTTP, cmp.Or(m.Handler, "dotnet "+aspNetAssembly(at)), "it is an ASP.NET Core app"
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

// aspNetAssembly returns the main file of a published ASP.NET Core app that is not made for Lambda, or "".
func aspNetAssembly(dir string) string {
	const suffix = ".runtimeconfig.json"
	found, _ := fs.Glob(os.DirFS(dir), "*"+suffix) // the pattern is valid
	for _, name := range found {
		if text, _ := readText(dir, name); strings.Contains(text, "Microsoft.AspNetCore.App") && !exists(filepath.Join(dir, "Amazon.Lambda.Core.dll")) {
			return strings.TrimSuffix(name, suffix) + ".dll"
		}
	}
	return ""
}

// hasCommand reports whether a manifest names a program to run, rather than a handler in a module.
func hasCommand(m *manifest.Manifest) bool {
	return strings.Contains(m.Handler, " ") || len(m.Domains) > 0 && regexp.MustCompile(`^(\./)?[a-z][\w/-]*(\.sh)?$`).MatchString(m.Handler)
}
