package lambda

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	// envExecution holds executionPrefix and an AWS runtime identifier such as "python3.12",
	// "nodejs20.x", "provided.al2023" or "java21".
	envExecution    = "AWS_EXECUTION_ENV"
	executionPrefix = "AWS_Lambda_"
	bootstrapName   = "bootstrap"
)

// pythonStart runs our client from the directory given as the first argument.
const pythonStart = "import sys; sys.path[0] = sys.argv.pop(1); import covey_lambda; covey_lambda.main()"

// family is a group of Lambda runtimes that start the same way.
type family string

const (
	provided family = "provided"
	python   family = "python"
	nodejs   family = "nodejs"
	java     family = "java"
	ruby     family = "ruby"
	dotnet   family = "dotnet"
)

// defaultHandlers matches the defaults of the Lambda console.
var defaultHandlers = map[family]string{
	provided: bootstrapName, python: "lambda_function.lambda_handler", nodejs: "index.handler",
	ruby: "lambda_function.lambda_handler",
}

// program is the command that runs a package.
type program struct {
	family  family
	path    string
	args    []string // including argv[0]
	handler string
	image   bool // the paths of its files are the image's business
	// execution is the runtime identifier. It is empty for a custom bootstrap.
	execution string
	env       map[string]string
	clients   string // directory of the fallback clients
	scratch   string // a writable directory
}

// choose selects the program from the declared runtime, or else from the package's
// files.
func choose(s *runtimesdk.Setup, clients string) (*program, error) {
	if image, err := container.From(s); err != nil {
		return nil, err
	} else if image != nil {
		return imageProgram(s, image)
	}
	p := &program{handler: s.Handler, clients: clients, scratch: clients, env: map[string]string{}}
	if s.Cache != "" && isDir(filepath.Join(s.Cache, clientDir)) {
		p.clients = filepath.Join(s.Cache, clientDir)
	}
	p.execution = strings.TrimPrefix(s.Env.Get(envExecution), executionPrefix)
	var err error
	if p.family, err = familyOf(s, p.execution); err != nil {
		return nil, err
	}
	p.handler = cmp.Or(p.handler, defaultHandlers[p.family])
	if p.handler == "" {
		return nil, invalidPackage("the package needs a handler, such as example.Handler::handleRequest for Java " +
			"or Assembly::Namespace.Class::Method for .NET")
	}
	switch p.family {
	case python:
		err = p.python(s)
	case nodejs:
		err = p.node(s)
	case java:
		err = p.java(s)
	case ruby:
		err = p.ruby(s)
	case dotnet:
		err = p.dotnet(s)
	default:
		err = p.bootstrap(s)
	}
	return p, err
}

// imageProgram returns the program of a container image, which brings its own client. As on
// Lambda, the first word of its command is the handler.
func imageProgram(s *runtimesdk.Setup, image *container.Config) (_ *program, err error) {
	p := &program{family: provided, image: true}
	if p.path, p.args, err = image.Enter(s); len(image.Cmd) > 0 {
		p.handler = image.Cmd[0]
	}
	return p, err
}

// invalidPackage returns the error for a package that cannot be started.
func invalidPackage(format string, args ...any) error {
	return &covey.Error{Type: "Runtime.InvalidEntrypoint", Message: fmt.Sprintf(format, args...)}
}

// familyOf detects the package's runtime family.
func familyOf(s *runtimesdk.Setup, declared string) (family, error) {
	for _, f := range []family{provided, python, nodejs, java} {
		if strings.HasPrefix(declared, string(f)) {
			return f, nil
		}
	}
	if path, err := findProgram(s); path != "" {
		return provided, err
	}
	for _, f := range []family{ruby, dotnet} {
		if strings.HasPrefix(declared, string(f)) {
			return f, nil
		}
	}
	if declared != "" {
		return "", invalidPackage("packages for the Lambda runtime %q need a program named bootstrap at their root: "+
			"only Python, Node.js, Java, Ruby and .NET run without one", declared)
	}
	if s.Handler == "" {
		for _, f := range []family{python, nodejs, ruby} {
			if f.has(s.Code, defaultHandlers[f]) {
				return f, nil
			}
		}
		return "", invalidPackage("the package has no bootstrap, lambda_function.py, lambda_function.rb, index.js or index.mjs at its root, " +
			"and no handler is set")
	}
	for _, f := range []family{python, nodejs, ruby, dotnet, java} {
		if f.has(s.Code, s.Handler) {
			return f, nil
		}
	}
	return "", invalidPackage("the package has no bootstrap, and no Python module, Node.js or Ruby file, Java class "+
		"or .NET assembly for the handler %q", s.Handler)
}

// has reports whether the package contains the handler's file for this family.
func (f family) has(code, handler string) bool {
	anyOf := func(path string, endings ...string) bool {
		return slices.ContainsFunc(endings, func(e string) bool { return isFile(filepath.Join(code, path+e)) })
	}
	module, _, found := cutLast(handler, '.')
	switch f {
	case python:
		return found && anyOf(strings.ReplaceAll(module, ".", "/"), ".py", "/__init__.py")
	case nodejs:
		// Everything after the first dot in the file name is a path within the module.
		dir, file := filepath.Split(handler)
		name, _, dot := strings.Cut(file, ".")
		return dot && anyOf(dir+name, ".js", ".mjs", ".cjs")
	case ruby:
		file, _, dot := strings.Cut(handler, ".")
		return dot && anyOf(file, ".rb")
	case dotnet:
		assembly, _, _ := strings.Cut(handler, "::")
		executable := assembly == handler && anyOf(handler, "")
		return strings.Count(handler, "::") == 2 || anyOf(assembly, ".dll") || executable
	case java: // The class may be in any jar, even a layer's.
		class, method, found := strings.Cut(handler, "::")
		namesMethod := found && !strings.Contains(method, ".")
		return namesMethod || anyOf(classFile(class), "") || len(glob(code, "lib/*.jar")) > 0
	}
	return false
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// findBootstrap looks for the program where Lambda does: in the package, then in its layers.
func findBootstrap(code string) string {
	for _, dir := range append([]string{code}, layers(code)...) {
		if path := filepath.Join(dir, bootstrapName); isFile(path) {
			return path
		}
	}
	return ""
}

// bootstrap configures p to run the package's bootstrap.
func (p *program) bootstrap(s *runtimesdk.Setup) error {
	p.execution = "" // Lambda leaves it unset for custom runtimes.
	source, err := findProgram(s)
	if err != nil {
		return err
	}
	p.args = shellArgs(source)
	if p.args != nil {
		p.path = bash
		return nil
	}
	if source == "" {
		return invalidPackage("the package has no program named bootstrap at its root")
	}
	return p.executable(s, source)
}

// executable configures p to run a program of the package.
func (p *program) executable(s *runtimesdk.Setup, source string) error {
	p.path = source
	p.args = []string{source}
	if unix.Access(source, unix.X_OK) == nil || s.Preparing {
		return nil
	}
	// Some archives lack file modes and the directory is read-only, so run a copy.
	if s.Cache != "" {
		if cached := filepath.Join(s.Cache, bootstrapName); unix.Access(cached, unix.X_OK) == nil {
			p.path = cached
			return nil
		}
	}
	p.path = filepath.Join(p.clients, bootstrapName)
	return copyProgram(source, p.path)
}

// interpreter returns the path of the first of names found in PATH.
func interpreter(names ...string) (string, error) {
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", invalidPackage("this node has no %s, which the package needs: install it under /usr, or see `covey runtime install --help`", names[len(names)-1])
}

func (p *program) python(s *runtimesdk.Setup) error {
	path, err := interpreter(p.execution, "python3")
	if err != nil {
		return err
	}
	if p.execution == "" || p.execution == string(python) {
		p.execution = pythonVersion(path)
	}
	// Import the client instead of running it as a script: only imports use cached
	// bytecode.
	p.args = []string{path, "-c", pythonStart, p.clients}
	p.path = path
	if s.Cache != "" {
		p.env[envPythonCache] = filepath.Join(s.Cache, pythonCacheDir)
	}
	// The package directory is read-only.
	p.env["PYTHONDONTWRITEBYTECODE"] = "1"
	return nil
}

// pythonVersion derives a version such as python3.11 from the target of the symlink at
// path.
func pythonVersion(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil && strings.HasPrefix(filepath.Base(real), "python3.") {
		return filepath.Base(real)
	}
	return "python3"
}

func (p *program) node(s *runtimesdk.Setup) error {
	path, err := interpreter("node", "nodejs")
	if err != nil {
		return err
	}
	p.execution = cmp.Or(p.execution, string(nodejs))
	p.args = []string{path, filepath.Join(p.clients, nodeClient)}
	p.path = path
	if s.Memory > 0 && !strings.Contains(strings.ReplaceAll(s.Env.Get("NODE_OPTIONS"), "_", "-"), "--max-old-space-size") {
		p.args = slices.Insert(p.args, 1, stdio.NodeHeapFlag(int64(s.Memory))) // it would take only half of a large limit
	}
	return nil
}

func (p *program) ruby(s *runtimesdk.Setup) error {
	path, err := interpreter(p.execution, "ruby")
	if err != nil {
		return err
	}
	client, err := p.unpack("*.rb")
	p.execution = cmp.Or(p.execution, string(ruby))
	p.args = slices.Concat([]string{path}, client, layers(s.Code))
	p.path = path
	return err
}

// Contents of the prepared cache. It may also hold an executable copy of the bootstrap.
const (
	clientDir      = "client" // our Python client, compiled
	pythonCacheDir = "python" // the package's modules, compiled
	envPythonCache = "_COVEY_LAMBDA_PYTHON_CACHE"
)

// prepare fills the cache with artifacts that depend only on the package.
func prepare(s *runtimesdk.Setup, p *program, clients string) error {
	switch p.family {
	case provided:
		if unix.Access(p.path, unix.X_OK) == nil {
			return nil
		}
		return copyProgram(p.path, filepath.Join(s.Cache, bootstrapName))
	case python:
		// A module that does not compile is reported when it is imported.
		cmd := exec.Command(p.path, "-c", pythonStart, clients, "--prepare", s.Code, s.Cache)
		cmd.Stdout = os.Stderr
		cmd.Stderr = os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("compile modules: %w", err)
		}
	}
	return nil
}

// copyProgram makes an executable copy.
func copyProgram(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return fmt.Errorf("copy program: %w", err)
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return fmt.Errorf("copy program: %w", err)
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Close()); err != nil {
		return fmt.Errorf("copy program: %w", err)
	}
	return nil
}
