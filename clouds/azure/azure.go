// Package azure packages an Azure function app. It never loads the app's code.
//
// Package host runs Microsoft's libraries in an instance, and describes the app's functions to a deploy.
// Package functionapp translates that description into triggers, sources and permissions.
package azure

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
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
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/npm"
)

const (
	// localSettings holds a developer's connection strings.
	localSettings = "local.settings.json"
	// Azure's workers bring these libraries, so a project need not list them.
	legacyNodeLibrary = `{"dependencies": {"@azure/functions": "3.5.1"}}`
	pythonLibrary     = "azure-functions\n"
)

// localFile matches the variants and the copies of localSettings, and the data of the emulator Azurite.
var localFile = regexp.MustCompile(`(?i)(^|/)(local\.settings\b[^/]*$|__azurite_db|__(blob|queue)storage__/)`)

// Builder returns how a deploy recognizes and packages a function app.
func Builder() builder.Cloud {
	return builder.Cloud{Runtime: runtimeinfo.Azure, Files: "host.json", Recognize: recognize, Adapt: adapt}
}

// recognize refuses the languages for which the host has no worker, and applies the app's .funcignore.
func recognize(s *builder.Source, dir, file string, _ builder.Options) (because string, _ error) {
	m := s.Manifest
	text, err := project.ReadText(dir, file)
	if err != nil {
		return "", err
	}
	refuse := func(what, advice string) error {
		return project.Inputf("%s has %s, so it is an Azure Functions project, %s; %s", dir, file, what, advice)
	}
	if gjson.Get(text, "customHandler").Exists() {
		return "", refuse("with a custom handler", "that runs as a web app without its keys and bindings, if you set runtime: http and its command")
	} else if m.Handler != "" && m.Runtime == "" {
		return "", refuse("but "+manifest.FileName+" names a handler", "remove handler, or set its runtime")
	}
	for _, other := range [][2]string{
		{"Java", "pom.xml build.gradle build.gradle.kts *.jar"},
		{"PowerShell", "profile.ps1 requirements.psd1 */run.ps1"},
		{".NET", "[^e]*.csproj e[^x]*.csproj *.fsproj */run.csx functions.metadata"}, // any language may have extensions.csproj
	} {
		if project.Find(dir, other[1]) != "" && !hasScriptFunctions(dir) {
			return "", refuse("in "+other[0], "Covey runs only those in Node.js and Python")
		}
	}
	ignored, err := project.ReadText(dir, ".funcignore")
	if err != nil {
		return "", err
	}
	// For a build in Azure, the file may list what this machine builds.
	lines := slices.DeleteFunc(strings.Split(ignored, "\n"), regexp.MustCompile(`^/?(dist|node_modules)\b`).MatchString)
	m.Exclude = append(lines, m.Exclude...)
	return file + " describes an Azure function app", nil
}

// hasScriptFunctions reports whether a function app has functions in Node.js or Python. A package.json does not
// show that, because projects in any language get their tools from npm.
func hasScriptFunctions(dir string) bool {
	if project.Find(dir, "function_app.py") != "" || builder.DependsOn(dir, "@azure/functions") || builder.DependsOn(dir, "azure-functions") {
		return true
	}
	declarations, _ := fs.Glob(os.DirFS(dir), "*/function.json") // the pattern is valid
	return slices.ContainsFunc(declarations, func(file string) bool {
		text, _ := project.ReadText(dir, file) // packaging reports the error
		scripts, _ := fs.Glob(os.DirFS(dir), path.Dir(file)+"/*")
		return slices.ContainsFunc(append(scripts, gjson.Get(text, "scriptFile").Str), func(name string) bool {
			return slices.Contains([]string{".js", ".cjs", ".mjs", ".py"}, path.Ext(name))
		})
	})
}

// adapt drops the developer's settings, finds the app's language, and adds the library that Azure would provide.
func adapt(s *builder.Source, files builder.Files, opts builder.Options) (_ *builder.Adaptation, err error) {
	isLocal := func(f archive.File) bool { return localFile.MatchString(f.Name) }
	if files.Zipped && slices.ContainsFunc(files.List, isLocal) {
		return nil, project.Inputf("%s contains %s, which holds secrets and is never uploaded; remove it from the zip", files.Path, localSettings)
	}
	a := &builder.Adaptation{Keep: slices.DeleteFunc(files.List, isLocal)} // even if a pattern includes it
	has := map[string]bool{}
	for _, f := range a.Keep {
		has[f.Name] = true
	}
	if !has["host.json"] {
		return nil, project.Inputf("%s has no host.json, so it is no Azure function app; deploy the folder that has one", files.Path)
	}
	if a.Language, err = languageOf(s.Manifest, has); err != nil {
		return nil, err
	}
	mentionLocalSettings(s.Manifest, files.Dir, opts.Output)
	a.Inspection = inspection(s.Manifest, files.Dir, opts.Output)
	if s.Manifest.NoInstall {
		return a, nil
	}
	return a, addLibrary(a, files, opts.Dir)
}

// languageOf returns the language of an app that has some files.
func languageOf(m *manifest.Manifest, has map[string]bool) (string, error) {
	isPython := has[cmp.Or(m.Env["PYTHON_SCRIPT_FILE_NAME"], "function_app.py")]
	for name := range has {
		if path.Ext(name) == ".py" && has[path.Dir(name)+"/function.json"] {
			isPython = true
		}
	}
	switch {
	case m.Handler == language.Python, m.Handler == language.NodeJS:
		return m.Handler, nil
	case m.Handler != "":
		return "", project.Inputf("the handler of a function app is its language, nodejs or python, and not %q; remove the setting", m.Handler)
	case isPython, has["requirements.txt"] && !has["package.json"]:
		return language.Python, nil
	}
	return language.NodeJS, nil
}

// addLibrary declares Microsoft's library in a folder below scratch, if the app lacks it.
func addLibrary(a *builder.Adaptation, files builder.Files, scratch string) error {
	file, text, into := "requirements.txt", pythonLibrary, "/python/"
	lacks := !builder.DependsOn(files.Dir, "azure-functions")
	if a.Language == language.NodeJS {
		file, text, into = "package.json", legacyNodeLibrary, "/node_modules/"
		folders, _ := fs.Glob(files.FS, "*/function.json") // the pattern is valid
		pkg, _ := npm.ReadPackage(files.Dir)               // the installation reports a broken one
		lacks = len(folders) > 0 && !strings.HasPrefix(strings.TrimLeft(pkg.Dependencies["@azure/functions"], "^~="), "3.")
	}
	if !lacks {
		return nil
	}
	a.Library = filepath.Join(scratch, "library")
	a.LibraryDir = host.LibraryDir + into
	if err := os.Mkdir(a.Library, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(a.Library, file), []byte(text), 0o600)
}

// inspection returns how to derive the app's triggers, sources and permissions.
func inspection(m *manifest.Manifest, dir string, output io.Writer) *builder.Inspection {
	uses := func(name string) bool { return builder.DependsOn(dir, name) }
	return &builder.Inspection{Defaults: functionapp.Defaults(), Imply: func(description []byte, app *wire.AppSpec, secrets []string) (*manifest.Implied, error) {
		in := functionapp.Input{Manifest: m, Sources: app.Sources, Triggers: app.Triggers, Secrets: secrets, App: new(host.App), Uses: uses}
		in.Roles = functionapp.FindRoles(dir)
		if err := json.Unmarshal(description, in.App); err != nil {
			return nil, fmt.Errorf("read the list of the app's functions: %w", err)
		}
		out, err := functionapp.Translate(in)
		if err != nil {
			return nil, &project.InputError{Err: err}
		}
		project.Sayf(output, "functions:\n  %s", strings.Join(out.Bindings, "\n  "))
		for _, warning := range out.Warnings {
			project.Sayf(output, "warning: %s", warning)
		}
		return out.Implied, nil
	}}
}

// mentionLocalSettings names the settings that the app has in development, and would lack.
func mentionLocalSettings(m *manifest.Manifest, dir string, output io.Writer) {
	text, _ := project.ReadText(dir, localSettings) // it only gives a hint
	var names []string
	for _, key := range gjson.Get(text, "Values.@keys").Array() {
		forAzure := strings.HasPrefix(key.Str, "FUNCTIONS_") || strings.HasPrefix(key.Str, "AzureWebJobs")
		if !forAzure && !m.HasEnv(key.Str) {
			names = append(names, key.Str)
		}
	}
	if names != nil {
		project.Sayf(output, "note: %s is not deployed; if the code needs %s, list them under env or secrets in %s", localSettings, strings.Join(names, ", "), manifest.FileName)
	}
}
