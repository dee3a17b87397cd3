package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// glibcMinor is the newest glibc that a wheel may need. RHEL 8 and Debian 10 have 2.28.
	glibcMinor = 28
	// maxIncludeDepth stops requirements files that include each other.
	maxIncludeDepth = 8
)

// pythonProject holds dependencies as the lines of requirements files.
type pythonProject struct {
	dir                       string
	requirements, constraints []string
	// needsUV is set if pyproject.toml names sources or indexes that only uv understands.
	needsUV bool
	// otherInputs covers local packages and settings.
	otherInputs []string
}

// readPythonProject reads requirements.txt, or else pyproject.toml. It returns nil if
// neither lists a dependency.
func readPythonProject(dir string) (installer, error) {
	p := &pythonProject{dir: dir}
	var err error
	if path := filepath.Join(dir, "requirements.txt"); exists(path) {
		err = p.readRequirements(path, &p.requirements, 0)
	}
	if err == nil && len(p.requirements) == 0 {
		err = p.readPyproject()
	}
	if err != nil || len(p.requirements) == 0 {
		return nil, err
	}
	return p, nil
}

func (p *pythonProject) inputs() []string {
	return slices.Concat(p.requirements, []string{"-c"}, p.constraints, p.otherInputs)
}

// readRequirements appends a file's lines to list, following -r and -c.
func (p *pythonProject) readRequirements(path string, list *[]string, depth int) error {
	if depth > maxIncludeDepth || !exists(path) {
		return inputf("the requirements file %s does not exist or includes itself", path)
	}
	text, err := readText(filepath.Split(path))
	if err != nil {
		return err
	}
	include := regexp.MustCompile(`^(?:--(r)equirement|--constraint|-(r)|-c)[\s=]*([^:]+)$`)
	for line := range strings.Lines(regexp.MustCompile(`(?m)(^|[ \t])#.*|\\\r?\n`).ReplaceAllString(text, "")) {
		line = strings.TrimSpace(line)
		if m := include.FindStringSubmatch(line); m != nil {
			into := list
			if m[1]+m[2] == "" {
				into = &p.constraints
			}
			err = p.readRequirements(resolve(filepath.Dir(path), m[3]), into, depth+1)
		} else if line != "" {
			err = p.add(list, line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// add appends one requirement to list.
func (p *pythonProject) add(list *[]string, line string) error {
	// An editable install would only point to the developer's machine.
	line = regexp.MustCompile(`^(-e|--editable)[\s=]+`).ReplaceAllString(line, "")
	if regexp.MustCompile(`(?i)^covey($|[^\w./-])`).MatchString(line) {
		return nil // the runtime provides the SDK
	}
	*list = append(*list, line)
	local := regexp.MustCompile(`(?:^|@\s*|^-f\s+|^--find-links[\s=]+)(?:file:(?://)?)?([\w./][^\s\[;#]*)`)
	for _, m := range local.FindAllStringSubmatch(line, -1) {
		if path := resolve(p.dir, m[1]); strings.ContainsAny(m[1], "./") && exists(path) {
			if err := p.addLocal(path); err != nil && !strings.HasPrefix(line, "-") {
				return err
			}
		}
	}
	return nil
}

func (p *pythonProject) addLocal(path string) error {
	sum, err := fingerprint(path)
	p.otherInputs = append(p.otherInputs, sum)
	return err
}

// readPyproject reads the project's dependencies, and pins them to its lock file.
func (p *pythonProject) readPyproject() error {
	var file struct {
		Project struct{ Dependencies []string }
		Tool    struct {
			UV     map[string]any
			Poetry struct {
				Dependencies map[string]any
				Source       []any
			}
		}
	}
	if err := p.readTOML("pyproject.toml", &file); err != nil {
		return err
	}
	lines, poetry := file.Project.Dependencies, file.Tool.Poetry
	delete(poetry.Dependencies, "python")
	for _, name := range slices.Sorted(maps.Keys(poetry.Dependencies)) {
		version, ok := poetry.Dependencies[name].(string)
		if !ok || len(poetry.Source) > 0 {
			return inputf("pyproject.toml: only Poetry can resolve %s; run `poetry export -o requirements.txt`", name)
		}
		lines = append(lines, name+poetrySpecifier(version))
	}
	var errs []error
	for _, line := range lines {
		errs = append(errs, p.add(&p.requirements, line))
	}
	sources, _ := file.Tool.UV["sources"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		source, _ := sources[name].(map[string]any)
		if path, ok := source["path"].(string); ok {
			errs = append(errs, p.addLocal(resolve(p.dir, path)))
		}
	}
	p.needsUV = len(sources) > 0 || file.Tool.UV["index"] != nil
	p.otherInputs = append(p.otherInputs, fmt.Sprint(file.Tool.UV))
	return errors.Join(append(errs, p.readLock())...)
}

// poetrySpecifier converts one of Poetry's version constraints to a standard one.
func poetrySpecifier(constraint string) string {
	version := strings.TrimLeft(constraint, "^~ ")
	parts, fixed := strings.Split(version, "."), 2
	switch {
	case version == "" || version == "*":
		return ""
	case strings.ContainsAny(version, "<>="):
		return constraint
	case version == constraint:
		return "==" + version
	case constraint[0] == '^':
		fixed = cmp.Or(slices.IndexFunc(parts, func(s string) bool { return s != "0" })+1, len(parts))
	}
	return ">=" + version + ",==" + strings.Join(parts[:min(fixed, len(parts))], ".") + ".*"
}

// readLock turns a lock file into constraints. It skips the packages that are locked at
// several versions, and those that the project pins itself.
func (p *pythonProject) readLock() error {
	var lock struct {
		Package []struct{ Name, Version string }
	}
	for _, name := range []string{"uv.lock", "poetry.lock", "pdm.lock"} {
		if err := p.readTOML(name, &lock); err != nil {
			return err
		} else if len(lock.Package) > 0 {
			break
		}
	}
	pins := map[string]int{}
	for _, m := range regexp.MustCompile(`(?m)^([\w.-]+)[^;,\n]*==`).FindAllStringSubmatch(strings.Join(p.requirements, "\n"), -1) {
		pins[strings.ToLower(strings.NewReplacer("_", "-", ".", "-").Replace(m[1]))]++
	}
	for _, locked := range lock.Package {
		pins[locked.Name]++
	}
	for _, locked := range lock.Package {
		if pins[locked.Name] == 1 && locked.Version != "" {
			p.constraints = append(p.constraints, locked.Name+"=="+locked.Version)
		}
	}
	return nil
}

func (p *pythonProject) readTOML(name string, into any) error {
	text, err := readText(p.dir, name)
	if err = cmp.Or(err, toml.Unmarshal([]byte(text), into)); err != nil {
		return inputf("read %s: %w", name, err)
	}
	return nil
}

func (p *pythonProject) install(ctx context.Context, platform wire.Platform, out string, output io.Writer) error {
	work, err := os.MkdirTemp("", "covey-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work) // the files may contain an index's password
	requirements, constraints := filepath.Join(work, "requirements.txt"), filepath.Join(work, "constraints.txt")
	if err := errors.Join(os.Mkdir(out, 0o755),
		os.WriteFile(requirements, []byte(strings.Join(p.requirements, "\n")), 0o600),
		os.WriteFile(constraints, []byte(strings.Join(p.constraints, "\n")), 0o600)); err != nil {
		return err
	}
	if p.needsUV {
		requirements = "pyproject.toml"
	}
	inputs, target := []string{"-r", requirements}, []string{"--target", out}
	if len(p.constraints) > 0 {
		inputs = append(inputs, "-c", constraints)
	}
	version := platform.Versions[manifest.Python]
	if version != "" {
		target = append(target, "--python-version", version)
	}
	machine := cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[platform.Arch], platform.Arch)
	if _, err := exec.LookPath("uv"); err == nil || p.needsUV {
		uv := []string{"uv", "pip", "install", "--link-mode=copy", fmt.Sprintf("--python-platform=%s-manylinux_2_%d", machine, glibcMinor)}
		return runTool(ctx, p.dir, output, slices.Concat(uv, target, inputs)...)
	}

	pip, err := findPip(ctx, version)
	if err != nil {
		return err
	}
	install := slices.Concat(pip, []string{"install", "--only-binary=:all:", "--no-compile", "--no-warn-conflicts", "--find-links", work}, target, inputs)
	for minor := glibcMinor; minor >= 5; minor-- {
		install = append(install, fmt.Sprintf("--platform=manylinux_2_%d_%s", minor, machine))
	}
	install = append(install, "--platform=manylinux2014_"+machine, "--platform=linux_"+machine)
	if err = runTool(ctx, p.dir, output, install...); err == nil {
		return nil
	}
	// For another platform, pip installs only wheels. One that is built here fits if it is
	// pure Python, or if this machine is like the nodes.
	sayf(output, "trying to build the missing wheels from source")
	if err := runTool(ctx, p.dir, output, slices.Concat(pip, []string{"wheel", "-q", "--prefer-binary", "--wheel-dir", work}, inputs)...); err != nil {
		return err
	}
	return runTool(ctx, p.dir, output, install...)
}

// findPip prefers the nodes' version of Python, because pip evaluates environment markers
// for the interpreter that runs it.
func findPip(ctx context.Context, version string) ([]string, error) {
	for _, python := range []string{"python" + version, "python3"} {
		if exec.CommandContext(ctx, python, "-c", "import pip").Run() == nil {
			return []string{python, "-m", "pip"}, nil
		}
	}
	return nil, errors.New("neither uv nor pip is installed on this machine")
}
