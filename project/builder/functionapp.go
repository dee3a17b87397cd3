package builder

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/azure/functionapp"
	"github.com/covey-dev/covey/clouds/azure/host"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/npm"
)

// This file packages an Azure function app. It never loads the app's code.

const (
	// localSettings holds a developer's connection strings.
	localSettings = "local.settings.json"
	// Azure's workers bring these libraries, so a project need not list them.
	legacyNodeLibrary = `{"dependencies": {"@azure/functions": "3.5.1"}}`
	pythonLibrary     = "azure-functions\n"
)

// localFile matches the variants and the copies of localSettings, and the data of the emulator Azurite.
var localFile = regexp.MustCompile(`(?i)(^|/)(local\.settings\b[^/]*$|__azurite_db|__(blob|queue)storage__/)`)

// Inspection is the part of a build that needs the cluster, because only the function's code knows its triggers.
type Inspection struct {
	// Defaults are the settings under which an instance describes the function.
	Defaults *manifest.Implied
	// Imply translates the instance's description. app holds what the owner states, and secrets the names of the app's.
	Imply func(description []byte, app *wire.AppSpec, secrets []string) (*manifest.Implied, error)
}

// useFunctionApp chooses the host for Azure's functions, and refuses the languages that it has no worker for.
func (p *folder) useFunctionApp(file string) error {
	text, err := project.ReadText(p.dir, file)
	if err != nil {
		return err
	}
	refuse := func(what, advice string) error {
		return project.Inputf("%s has %s, so it is an Azure Functions project, %s; %s", p.dir, file, what, advice)
	}
	if gjson.Get(text, "customHandler").Exists() {
		return refuse("with a custom handler", "that runs as a web app without its keys and bindings, if you set runtime: http and its command")
	} else if p.m.Handler != "" && p.m.Runtime == "" {
		return refuse("but "+manifest.FileName+" names a handler", "remove handler, or set its runtime")
	}
	for _, other := range [][2]string{
		{"Java", "pom.xml build.gradle build.gradle.kts *.jar"},
		{"PowerShell", "profile.ps1 requirements.psd1 */run.ps1"},
		{".NET", "[^e]*.csproj e[^x]*.csproj *.fsproj */run.csx functions.metadata"}, // any language may have extensions.csproj
	} {
		if p.find(other[1]) != "" && !p.hasScriptFunctions() {
			return refuse("in "+other[0], "Covey runs only those in Node.js and Python")
		}
	}
	ignored, err := project.ReadText(p.dir, ".funcignore")
	if err != nil {
		return err
	}
	// For a build in Azure, the file may list what this machine builds.
	lines := slices.DeleteFunc(strings.Split(ignored, "\n"), regexp.MustCompile(`^/?(dist|node_modules)\b`).MatchString)
	p.m.Exclude = append(lines, p.m.Exclude...)
	p.m.Runtime = runtimeinfo.Azure
	p.because = file + " describes an Azure function app"
	return nil
}

// hasScriptFunctions reports whether a function app has functions in Node.js or Python. A package.json does not
// show that, because projects in any language get their tools from npm.
func (p *folder) hasScriptFunctions() bool {
	if p.find("function_app.py") != "" || p.dependsOn("@azure/functions") || p.dependsOn("azure-functions") {
		return true
	}
	declarations, _ := fs.Glob(os.DirFS(p.dir), "*/function.json") // the pattern is valid
	return slices.ContainsFunc(declarations, func(file string) bool {
		text, _ := project.ReadText(p.dir, file) // packaging reports the error
		scripts, _ := fs.Glob(os.DirFS(p.dir), path.Dir(file)+"/*")
		return slices.ContainsFunc(append(scripts, gjson.Get(text, "scriptFile").Str), func(name string) bool {
			return slices.Contains([]string{".js", ".cjs", ".mjs", ".py"}, path.Ext(name))
		})
	})
}

// openFunctionApp drops the developer's settings, and returns the app's language.
func (t *target) openFunctionApp(m *manifest.Manifest) (string, error) {
	isLocal := func(f archive.File) bool { return localFile.MatchString(f.Name) }
	if t.kind == zipped && slices.ContainsFunc(t.names, isLocal) {
		return "", project.Inputf("%s contains %s, which holds secrets and is never uploaded; remove it from the zip", t.path, localSettings)
	}
	t.names = slices.DeleteFunc(t.names, isLocal) // even if a pattern includes it
	if t.packErr == nil && !t.has("host.json") {
		return "", project.Inputf("%s has no host.json, so it is no Azure function app; deploy the folder that has one", t.path)
	}
	pythonFolders := t.matching(func(f archive.File) bool {
		return path.Ext(f.Name) == ".py" && t.has(path.Dir(f.Name)+"/function.json")
	})
	isPython := t.has(cmp.Or(m.Env["PYTHON_SCRIPT_FILE_NAME"], "function_app.py")) || len(pythonFolders) > 0
	switch {
	case m.Handler == language.Python, m.Handler == language.NodeJS:
		return m.Handler, nil
	case m.Handler != "":
		return "", project.Inputf("the handler of a function app is its language, nodejs or python, and not %q; remove the setting", m.Handler)
	case isPython, t.has("requirements.txt") && !t.has("package.json"):
		return language.Python, nil
	}
	return language.NodeJS, nil
}

// functionAppDependencies keeps the packages of the app's language, and adds the library that Azure would provide.
func (s *Source) functionAppDependencies(t *target, lang string, all []dependencies, opts Options) ([]dependencies, error) {
	all = slices.DeleteFunc(all, func(d dependencies) bool { return d.language != lang })
	p := t.asProject()
	file, text, into := "requirements.txt", pythonLibrary, "/python/"
	lacks := !p.dependsOn("azure-functions")
	if lang == language.NodeJS {
		file, text, into = "package.json", legacyNodeLibrary, "/node_modules/"
		folders, _ := fs.Glob(t.files, "*/function.json") // the pattern is valid
		lacks = len(folders) > 0 && !strings.HasPrefix(strings.TrimLeft(p.npm.Dependencies["@azure/functions"], "^~="), "3.")
	}
	if !lacks || s.Manifest.NoInstall {
		return all, nil
	}
	dir := filepath.Join(opts.Dir, "library")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return append(all, dependencies{lang, dir, host.LibraryDir + into}), os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600)
}

// asProject lets the rules' questions be asked of the target's folder.
func (t *target) asProject() *folder {
	pkg, _ := npm.ReadPackage(t.dir) // the installation reports a broken one
	return &folder{dir: t.dir, npm: pkg}
}

// inspectFunctionApp returns how to derive the app's triggers, sources and permissions.
func (s *Source) inspectFunctionApp(t *target, opts Options) *Inspection {
	p := t.asProject()
	s.mentionLocalSettings(t.dir, opts)
	return &Inspection{Defaults: functionapp.Defaults(), Imply: func(description []byte, app *wire.AppSpec, secrets []string) (*manifest.Implied, error) {
		in := functionapp.Input{Manifest: s.Manifest, Sources: app.Sources, Triggers: app.Triggers, Secrets: secrets, App: new(host.App), Uses: p.dependsOn}
		in.Roles = functionapp.FindRoles(t.dir)
		if err := json.Unmarshal(description, in.App); err != nil {
			return nil, fmt.Errorf("read the list of the app's functions: %w", err)
		}
		out, err := functionapp.Translate(in)
		if err != nil {
			return nil, &project.InputError{Err: err}
		}
		project.Sayf(opts.Output, "functions:\n  %s", strings.Join(out.Bindings, "\n  "))
		for _, warning := range out.Warnings {
			project.Sayf(opts.Output, "warning: %s", warning)
		}
		return out.Implied, nil
	}}
}

// mentionLocalSettings names the settings that the app has in development, and would lack.
func (s *Source) mentionLocalSettings(dir string, opts Options) {
	text, _ := project.ReadText(dir, localSettings) // it only gives a hint
	var names []string
	for _, key := range gjson.Get(text, "Values.@keys").Array() {
		forAzure := strings.HasPrefix(key.Str, "FUNCTIONS_") || strings.HasPrefix(key.Str, "AzureWebJobs")
		if !forAzure && !s.Manifest.HasEnv(key.Str) {
			names = append(names, key.Str)
		}
	}
	if names != nil {
		project.Sayf(opts.Output, "note: %s is not deployed; if the code needs %s, list them under env or secrets in %s", localSettings, strings.Join(names, ", "), manifest.FileName)
	}
}
