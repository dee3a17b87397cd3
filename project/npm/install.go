package npm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/tool"
)

// NeedsInstall reports whether the package in dir has install scripts, or can load packages at run time.
func NeedsInstall(dir string, file Package) bool {
	loads := func(f Package) bool {
		f.Peer = nil
		return slices.ContainsFunc(f.names(false), func(name string) bool { return name != "covey" }) // the runtime provides the SDK
	}
	if loads(file) || len(file.installScripts(false)) > 0 {
		return true
	}
	p, err := Find(dir)
	if err == nil {
		file, err = ReadPackage(p.root)
	}
	return err == nil && loads(file)
}

// ForDeploy returns the project in dir, ready for [Project.Install]. It returns nil if there is nothing to install.
// If the function's command, which may be empty, uses a development dependency, the installation has those too.
func ForDeploy(dir, command string) (*Project, error) {
	file, err := ReadPackage(dir)
	if err != nil {
		return nil, err
	}
	p, err := Find(dir)
	if p != nil {
		p.devTool = p.findDevTool(file.WithScripts(command))
	}
	if (p == nil || p.devTool == "") && !NeedsInstall(dir, file) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return p, p.fingerprint()
}

// findDevTool returns a development dependency that a command runs or preloads, or "".
func (p *Project) findDevTool(command string) string {
	words := regexp.MustCompile(`[\w@./-]+`).FindAllString(regexp.MustCompile(`(\./)?node_modules/(\.bin/)?`).ReplaceAllString(command, ""), -1)
	lock, _ := project.ReadText(p.root, "package-lock.json") // npm reports a broken one
	own, _ := ReadPackage(p.dir)                             // both were read before
	top, _ := ReadPackage(p.root)
	if own.Uses("ts-node") && slices.Contains(words, "ts-node") {
		return "ts-node" // wherever it is listed, it needs the packages with the types
	}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(own.Dev)), slices.Sorted(maps.Keys(top.Dev))) {
		bin := gjson.Get(lock, "packages."+gjson.Escape(Modules+"/"+name)+".bin")
		if dir := FindPackage(p.dir, name); dir != "" {
			file, _ := ReadPackage(dir) // its name will do
			bin = gjson.Get(file.text, "bin")
		}
		programs := bin.Map()
		if own.Dependencies[name] == "" && slices.ContainsFunc(words, func(word string) bool {
			usualName := word+"-cli" == name || "@"+word+"js/cli" == name
			return strings.HasPrefix(word+"/", name+"/") || usualName || programs[word].Exists()
		}) {
			return name
		}
	}
	return ""
}

// fingerprint covers what can change an installation. The package's own code can only through its scripts.
func (p *Project) fingerprint() error {
	own, _ := filepath.Rel(p.root, p.dir) // root is above it
	own = strings.TrimPrefix("/"+filepath.ToSlash(own), "/.")
	exclude := []string{own + "/*"}
	for _, name := range []string{"package.json", p.lock, ".npmrc", ".yarn*", "pnpm-workspace.yaml", ".pnpmfile.*", "patches"} {
		exclude = append(exclude, "!"+own+"/"+cmp.Or(name, "package.json"))
	}
	if p.scripted || p.workspace && own == "" { // the root's files include its members'
		exclude = nil
	}
	sum, err := project.Fingerprint(p.root, append(exclude, manifest.FileName)...)
	p.sums = []string{p.tool, p.devTool, own, sum}
	for _, path := range p.local {
		sum, failed := project.Fingerprint(path)
		p.sums = append(p.sums, sum)
		err = cmp.Or(err, failed)
	}
	return err
}

// Inputs returns everything that affects an installation, besides the platform. The project must come from [ForDeploy].
func (p *Project) Inputs() []string { return p.sums }

// Install runs the project's tool in a copy of the workspace, and creates out as a node_modules with what the package
// needs. It uses the parent of out for temporary files. notes has lines that each deploy of the result should print.
func (p *Project) Install(ctx context.Context, platform wire.Platform, out string, output io.Writer) (notes string, err error) {
	work := out + "-work"
	base := p.root
	defer filetree.Remove(work) // .npmrc may contain a token
	for _, path := range p.local {
		for !project.IsWithin(base, path) {
			base = filepath.Dir(base)
		}
	}
	if err := os.Mkdir(work, 0o700); err != nil {
		return "", err
	}
	work, _ = filepath.EvalSymlinks(work) // it exists
	mirror := func(path string) string { return filepath.Join(work, strings.TrimPrefix(path, base)) }
	if err := project.Copy(p.root, mirror(p.root), "node_modules"); err != nil {
		return "", err
	}
	for _, path := range p.local {
		if !project.IsWithin(p.root, path) { // no tool installs its dependencies, so it keeps its own
			if err := project.Copy(path, mirror(path)); err != nil {
				return "", err
			}
		}
	}
	clone := *p
	clone.moves = true
	clone.dir, clone.root = mirror(p.dir), mirror(p.root)
	if err := clone.dropSDK(); err != nil {
		return "", err
	}
	notes, err = clone.installHere(ctx, platform, p.scripted || p.devTool != "", output)
	if err != nil {
		return "", err
	}
	if err := p.checkLocalPackages(&clone); err != nil {
		return "", err
	}
	if p.scripted {
		if err := project.Walk(clone.dir, []string{"node_modules", ".*", "*lock*"}, func(f archive.File) error {
			if _, err := os.Lstat(filepath.Join(p.dir, f.Name)); err != nil {
				return project.Inputf("the project's install scripts write %s, which your folder lacks; run `%s install` first", f.Name, p.tool)
			}
			own, _ := os.ReadFile(filepath.Join(p.dir, f.Name)) // it may be a link to a directory
			if written, _ := os.ReadFile(filepath.Join(clone.dir, f.Name)); !bytes.Equal(own, written) && f.Name != "package.json" {
				notes += fmt.Sprintf("warning: the project's install scripts change %s, but the one in your folder is deployed; if it is stale, run `%s install`\n", f.Name, p.tool)
			}
			return nil
		}); err != nil {
			return "", err
		}
	}
	if p.devTool != "" {
		notes += fmt.Sprintf("note: the development dependencies are deployed too, because the command uses %s\n", p.devTool)
	}
	if err := extract(work, clone.root, clone.dir, out, p.devTool != ""); err != nil {
		return "", err
	}
	return notes, nil
}

// InstallListed installs in dir what its package.json lists. It ignores any workspace above.
func InstallListed(ctx context.Context, dir string, platform wire.Platform, output io.Writer) error {
	_, err := (&Project{dir: dir, root: dir, tool: "npm"}).installHere(ctx, platform, false, output)
	return err
}

// dropSDK keeps a project without a lock file from looking for the SDK in a registry.
func (p *Project) dropSDK() error {
	var file map[string]any
	text, err := project.ReadText(p.dir, "package.json")
	if err != nil || p.lock != "" || json.Unmarshal([]byte(text), &file) != nil {
		return err
	}
	dependencies, _ := file["dependencies"].(map[string]any)
	delete(dependencies, "covey")
	if !p.scripted && p.devTool == "" {
		delete(file, "devDependencies")
	}
	edited, _ := json.Marshal(file) // it was decoded from JSON
	return os.WriteFile(filepath.Join(p.dir, "package.json"), edited, 0o600)
}

// installHere installs in the project's directory, and runs the scripts that may run. It returns notes for the user.
func (p *Project) installHere(ctx context.Context, platform wire.Platform, dev bool, output io.Writer) (notes string, err error) {
	if err := tool.Need(p.tool, filepath.Base(cmp.Or(p.lock, "package.json"))); err != nil {
		return "", err
	} else if p.lock == "" {
		notes = "note: there is no lock file, so the versions may differ from those that you tested\n"
	}
	args, err := p.command(platform, dev)
	if err != nil {
		return "", err
	} else if err := p.runLocked(ctx, args, output); err != nil {
		return "", fmt.Errorf("%w; if the lock file is out of date, run `%s install`", err, p.tool)
	}
	// Install scripts build for the machine that runs them.
	var local strings.Builder
	_ = tool.Run(ctx, p.root, &local, "node", "--version") // the tool has found it
	alike := platform.OS == runtime.GOOS && platform.Arch == runtime.GOARCH && strings.HasPrefix(local.String(), "v"+platform.Versions[language.NodeJS])
	var skipped []string
	packages := closure(p.dir, dev)
	if p.root != p.dir && dev {
		packages = append(slices.DeleteFunc(closure(p.root, true), func(dir string) bool { return dir == p.root || slices.Contains(packages, dir) }), append(packages, p.root)...)
	}
	for _, dir := range packages {
		file, _ := ReadPackage(dir) // Node.js reports a broken one
		own := project.IsWithin(p.root, dir) && !IsInstalled(strings.TrimPrefix(dir, p.root))
		var commands [][]string
		for _, name := range file.installScripts(own) {
			if own && p.tool != "npm" { // a script may insist on the tool
				commands = append(commands, []string{p.tool, "run", name})
			} else {
				commands = append(commands, []string{"npm", "run", "--ignore-scripts", "--prefix", dir, name})
			}
		}
		if project.Exists(filepath.Join(dir, "binding.gyp")) && file.Scripts["install"]+file.Scripts["preinstall"] == "" && gjson.Get(file.text, "gypfile").Raw != "false" {
			commands = append([][]string{{"npm", "exec", "--prefix", dir, "-c", "node-gyp rebuild"}}, commands...)
		}
		if !own && file.Scripts["prepare"] != "" && slices.Contains(p.git, file.Name) {
			notes += fmt.Sprintf("warning: skipped the prepare script of %s, which comes from Git; if it builds the package, install it yourself and use --set noInstall=true\n", file.Name)
		}
		switch {
		case len(commands) == 0 || !own && !IsInstalled(dir): // a linked directory is as its developer left it
			continue
		case !own && !p.allows(dir, file):
			skipped = append(skipped, file.Name)
			continue
		case !own && p.borrowsName(dir, file.Name):
			notes += fmt.Sprintf("warning: skipped the install script of a package that calls itself %s, because a dependency may bring one from outside the registry\n", file.Name)
			continue
		case !own && !alike:
			notes += fmt.Sprintf("warning: skipped the install script of %s, because this machine's platform or Node.js differs from the nodes'\n", file.Name)
			continue
		}
		for _, command := range commands {
			if err := tool.Run(ctx, dir, output, command...); err != nil {
				return "", fmt.Errorf("an install script of %s: %w", cmp.Or(file.Name, "the project"), err)
			}
		}
	}
	slices.Sort(skipped)
	if len(skipped) > 0 {
		how := map[string]string{"npm": "allowScripts in package.json", "pnpm": "onlyBuiltDependencies", "yarn": "dependenciesMeta in package.json, with built: true"}
		notes += fmt.Sprintf("note: skipped the install scripts of %s; to run one, name its package under %s\n", strings.Join(slices.Compact(skipped), ", "), how[p.tool])
	}
	return notes, nil
}

// allows reports whether the project names the installed package in dir, and nowhere denies it.
func (p *Project) allows(dir string, file Package) bool {
	always, hasName := p.allowed[file.Name]
	exactly, hasVersion := p.allowed[file.Name+"@"+file.Version]
	named := always || exactly
	denied := always != hasName || exactly != hasVersion
	// The package could claim another's name, so the name of its directory must agree.
	return strings.HasSuffix(filepath.ToSlash(dir), "/"+Modules+"/"+file.Name) && named && !denied
}

// runLocked runs the tool, and fails if it chose a package that the lock file lacks. Yarn 1 does
// not check that itself for the members of a workspace.
func (p *Project) runLocked(ctx context.Context, args []string, output io.Writer) error {
	if p.lock != "yarn.lock" {
		return tool.Run(ctx, p.root, output, args...)
	}
	before, err := project.ReadText(p.root, p.lock)
	if err != nil {
		return err
	}
	err = tool.Run(ctx, p.root, output, args...)
	after, _ := project.ReadText(p.root, p.lock) // it was just read
	if after == before {
		return err
	}
	for _, m := range regexp.MustCompile(`(?m)^  resolved "([^"#]+)`).FindAllStringSubmatch(after, -1) {
		if err == nil && !strings.Contains(before, m[1]) {
			err = project.Inputf("%s does not have %s", p.lock, filepath.Base(m[1]))
		}
	}
	return errors.Join(err, os.WriteFile(filepath.Join(p.root, p.lock), []byte(before), 0o644))
}

// command returns the tool's command that installs exactly what is locked, and runs no script.
func (p *Project) command(platform wire.Platform, dev bool) ([]string, error) {
	cpu := strings.Replace(platform.Arch, "amd64", "x64", 1)
	foreign := platform.OS != runtime.GOOS || platform.Arch != runtime.GOARCH
	target := []string{"--os=" + platform.OS, "--cpu=" + cpu, "--libc=glibc"}
	member, _ := filepath.Rel(p.root, p.dir) // root is above it
	lock, _ := project.ReadText(p.root, "yarn.lock")
	settings, err := project.ReadText(p.root, ".yarnrc.yml")
	var args []string
	add := func(condition bool, more ...string) {
		if condition {
			args = append(args, more...)
		}
	}
	switch {
	case p.tool == "npm":
		verb := "install"
		if p.lock != "" {
			verb = "ci"
		}
		args = append([]string{"npm", verb, "--prefix", p.root, "--ignore-scripts", "--no-audit", "--no-fund"}, target...)
		add(dev, "--include=dev")
		add(!dev, "--omit=dev")
		add(member != ".", "--workspace", member, "--include-workspace-root")
		top, _ := ReadPackage(p.root)           // it was read before
		for _, name := range top.names(false) { // npm would leave out those that are members, and ignores the others
			add(member != ".", "--workspace="+name)
		}
		add(member == "." && p.lock == "", "--install-links")
	case p.tool == "pnpm":
		args = []string{"pnpm", "install", "--ignore-scripts", "--package-import-method=copy", fmt.Sprint("--prod=", !dev), fmt.Sprint("--frozen-lockfile=", p.lock != "")}
		add(member != ".", "--filter", "{./"+filepath.ToSlash(member)+"}...", "--filter", "{.}")
		add(p.moves, "--config.prefer-symlinked-executables=true") // its scripts would hold paths
		add(foreign, target...)
	case settings == "" && !strings.Contains(lock, "\n__metadata:"): // Yarn 1
		args = []string{"yarn", "install", "--ignore-scripts", "--non-interactive", fmt.Sprint("--production=", !dev)}
		add(p.lock != "" && !p.workspace, "--frozen-lockfile") // see runLocked
		add(foreign, "--ignore-platform")
	default:
		args = []string{"yarn", "install", "--mode=skip-build"}
		add(p.lock != "", "--immutable")
		if foreign && !strings.Contains(settings, "supportedArchitectures") {
			settings += fmt.Sprintf("\nsupportedArchitectures: {os: [%s], cpu: [%s], libc: [glibc]}\n", platform.OS, cpu)
			err = os.WriteFile(filepath.Join(p.root, ".yarnrc.yml"), []byte(settings), 0o600)
		}
	}
	return args, err
}
