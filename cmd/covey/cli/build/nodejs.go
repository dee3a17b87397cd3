package build

import (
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

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/node/client/wire"
)

// packageJSON is the part of package.json that affects a build.
type packageJSON struct {
	Type         string            `json:"type,omitempty"`
	Dependencies map[string]string `json:"dependencies,omitempty"`
	Optional     map[string]string `json:"optionalDependencies,omitempty"`
	Dev          map[string]string `json:"devDependencies,omitempty"`
	Overrides    json.RawMessage   `json:"overrides,omitempty"`
	AllowScripts json.RawMessage   `json:"allowScripts,omitempty"`
	Workspaces   json.RawMessage   `json:"workspaces,omitempty"`
}

// readPackageJSON returns the zero value if dir has no package.json.
func readPackageJSON(dir string) (file packageJSON, err error) {
	text, err := readText(dir, "package.json")
	if err = cmp.Or(err, json.Unmarshal([]byte(cmp.Or(text, "{}")), &file)); err != nil {
		return file, inputf("read %s: %w", filepath.Join(dir, "package.json"), err)
	}
	return file, nil
}

// nodeProject is a copy of the files that npm reads.
type nodeProject struct {
	dir   string
	files map[string]string
	local []string // fingerprints of local packages
}

// readNodeProject returns nil if the project needs no package at run time.
func readNodeProject(dir string) (installer, error) {
	file, err := readPackageJSON(dir)
	delete(file.Dependencies, "covey") // the runtime provides the SDK
	if err != nil || len(file.Dependencies)+len(file.Optional) == 0 {
		return nil, err
	}
	if file.Workspaces != nil { // npm would look for the workspaces' names in the registry
		return nil, inputf("%s uses npm workspaces: run `npm install` and deploy with --no-install", dir)
	}
	p := &nodeProject{dir: dir, files: map[string]string{}}
	for _, list := range []map[string]string{file.Dependencies, file.Optional} {
		for _, name := range slices.Sorted(maps.Keys(list)) {
			if path, ok := strings.CutPrefix(list[name], "file:"); ok || strings.IndexAny(path, "./") == 0 {
				list[name] = "file:" + resolve(dir, path)
				sum, err := fingerprint(resolve(dir, path))
				if err != nil {
					return nil, err
				}
				p.local = append(p.local, sum)
			}
		}
	}
	for _, name := range []string{"package-lock.json", "npm-shrinkwrap.json", "yarn.lock", ".npmrc"} {
		if text, err := readText(dir, name); err != nil {
			return nil, err
		} else if text != "" {
			p.files[name] = text
		}
	}
	file.Dev = nil
	text, err := json.Marshal(file)
	p.files["package.json"] = string(text)
	return p, err
}

func (p *nodeProject) inputs() []string {
	return append([]string{fmt.Sprintf("%q", p.files)}, p.local...)
}

func (p *nodeProject) install(ctx context.Context, platform wire.Platform, out string, output io.Writer) error {
	work := out + "-npm"
	defer os.RemoveAll(work) // .npmrc may contain a token
	err := os.MkdirAll(filepath.Join(work, "node_modules"), 0o755)
	for name, text := range p.files {
		err = errors.Join(err, os.WriteFile(filepath.Join(work, name), []byte(text), 0o600))
	}
	if err != nil {
		return err
	}
	if exists(filepath.Join(p.dir, "pnpm-lock.yaml")) || exists(filepath.Join(p.dir, "bun.lock")) {
		sayf(output, "warning: npm does not read the lock files of pnpm and Bun, so versions may differ")
	}
	// Install scripts build for the machine that runs them.
	var local strings.Builder
	_ = runTool(ctx, work, &local, "node", "--version") // npm reports a missing node
	alike := platform.OS == runtime.GOOS && platform.Arch == runtime.GOARCH && strings.HasPrefix(local.String(), "v"+platform.Versions[manifest.NodeJS])
	// Unlike `npm ci`, this also works when package.json is newer than the lock file.
	args := []string{
		"npm", "install", "--prefix", work, "--omit=dev", "--install-links", "--package-lock", "--no-audit", "--no-fund", "--no-update-notifier",
		"--os=" + platform.OS, "--cpu=" + strings.Replace(platform.Arch, "amd64", "x64", 1), "--libc=glibc",
	}
	if !alike {
		args = append(args, "--ignore-scripts")
	}
	if err := runTool(ctx, work, output, args...); err != nil {
		return err
	}
	if lock, _ := readText(work, "package-lock.json"); !alike {
		for _, m := range regexp.MustCompile(`"node_modules/([^"]+)": \{[^{}]*"hasInstallScript"`).FindAllStringSubmatch(lock, -1) {
			sayf(output, "warning: skipped the install script of %s, because this machine's platform or Node.js differs from the nodes'", m[1])
		}
	}
	return os.Rename(filepath.Join(work, "node_modules"), out)
}
