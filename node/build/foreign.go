package build

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/build/manifest"
)

// This file applies the configuration of other platforms.

// useLambdaTemplate applies the nearest template that is in the folder, or that has a function there.
func (p *project) useLambdaTemplate(string) error {
	for root := range ancestors(p.dir) {
		for _, file := range []string{"template.yaml", "template.yml", "serverless.yml", "serverless.yaml"} {
			text, _ := readText(root, file) // it may be another user's
			all := manifest.ParseLambdaTemplate(text)
			if root != p.dir || p.m.Code != "" {
				all = slices.DeleteFunc(all, func(f manifest.LambdaFunction) bool {
					code := filepath.Join(root, f.Code)
					builtHere := p.m.Build != "" && f.Handler == p.m.Handler && isWithin(code, p.dir)
					return code != p.dir && !builtHere
				})
			}
			if len(all) > 0 {
				return p.useLambdaFunction(root, file, all)
			}
		}
	}
	return nil
}

// useLambdaFunction selects a template's function by the manifest's handler and name.
func (p *project) useLambdaFunction(root, file string, all []manifest.LambdaFunction) error {
	p.m.Runtime, p.because = manifest.Lambda, file+" describes it; its memory, timeout, layers and events other than HTTP belong in "+manifest.FileName
	all = slices.DeleteFunc(all, func(f manifest.LambdaFunction) bool { return p.m.Handler != "" && f.Handler != p.m.Handler })
	if i := slices.IndexFunc(all, func(f manifest.LambdaFunction) bool { return f.Name == p.m.Name }); i >= 0 {
		all = all[i : i+1]
	}
	if len(all) == 0 {
		return nil
	} else if len(all) > 1 {
		settings := "app: my-app\nfunctions:"
		for _, f := range all {
			settings += fmt.Sprintf("\n  %s:\n    %s", f.Name, strings.Join(lambdaSettings(root, f), "\n    "))
			if len(f.Routes) > 0 {
				settings += "\n    triggers:  # callers need a token, unless you add auth: public"
			}
			for i, t := range f.Routes {
				settings += fmt.Sprintf("\n      %s: {route: %q, payload: %q}", manifest.TemplateRoute(f.Name, i), t.Route, t.Payload)
			}
		}
		return proposal(root, "several functions in "+file, settings)
	}
	f := all[0]
	code := realPath(filepath.Join(root, f.Code))
	if f.Handler == "" || !exists(code) || !isWithin(root, code) {
		return inputf("%s names no handler and no code in this folder for %s; build it, and set image, or code and handler, in %s", file, f.Name, manifest.FileName)
	}
	if f.Handler == "wsgi_handler.handler" && !exists(code+"/wsgi_handler.py") {
		return proposal(root, "a handler that the plugin serverless-wsgi generates", "runtime: http\nbase: "+f.Runtime+"\ncommand: flask run  # or another WSGI server")
	}
	if command, _ := lambdaBuild(root, f); command != "" && p.m.Build == "" {
		return proposal(root, "source code in "+file, strings.Join(lambdaSettings(root, f), "\n"))
	}
	p.source.routes = f.Routes
	if p.m.Handler = f.Handler; code != p.dir {
		p.source.Path = code
	}
	if language := strings.TrimRight(f.Runtime, "0123456789.x"); slices.Contains([]string{"python", "nodejs", "java", "dotnet", "ruby"}, language) {
		if !p.m.HasEnv("AWS_EXECUTION_ENV") {
			p.source.runtimeFrom = file
		}
		p.m.DefaultEnv("AWS_EXECUTION_ENV", "AWS_Lambda_"+f.Runtime)
	}
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(f.Env)) {
		if value := f.Env[name]; value != "" {
			p.m.DefaultEnv(name, value)
		} else if !p.m.HasEnv(name) {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return inputf("%s has no plain value for %s, and Covey creates none of its resources; set each with --env NAME=VALUE, or in env or secrets of %s",
			file, strings.Join(missing, ", "), manifest.FileName)
	}
	return nil
}

// lambdaSettings returns the lines to propose for a template's function.
func lambdaSettings(root string, f manifest.LambdaFunction) []string {
	command, code := lambdaBuild(root, f)
	lines := []string{"runtime: lambda", fmt.Sprintf("code: %q", code), fmt.Sprintf("handler: %q", f.Handler)}
	if command != "" {
		lines = append(lines, "build: "+command)
	}
	return lines
}

// lambdaBuild returns the command that builds a template's function, if it needs one, and the folder to deploy.
func lambdaBuild(root string, f manifest.LambdaFunction) (command, code string) {
	source := project{dir: filepath.Join(root, f.Code)}
	switch {
	case strings.HasPrefix(f.Runtime, "java") && source.find("pom.xml") != "":
		const goals = "compile dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=target/classes/lib"
		return fmt.Sprintf("mvn -q -f %q %s", f.Code, goals), path.Join(f.Code, "target/classes")
	case strings.HasPrefix(f.Runtime, "dotnet") && source.find("*.[cf]sproj") != "":
		code = path.Join(f.Code, "bin/publish")
		return fmt.Sprintf("dotnet publish %q -o %q", f.Code, code), code
	}
	return "", f.Code
}

// useWorker applies a Cloudflare Worker's main, vars and assets.
func (p *project) useWorker(file string) error {
	text, err := readText(p.dir, file)
	if err != nil {
		return err
	}
	w, err := manifest.ParseWrangler(file, text)
	if err != nil {
		return inputf("read %s: %w", filepath.Join(p.dir, file), err)
	}
	assets := resolve(p.dir, w.Assets)
	present := filepath.IsLocal(w.Assets) && exists(assets)
	private := exists(assets+"/.assetsignore") || isWithin(assets, resolve(p.dir, w.Main))
	switch names := strings.Join(w.Unsupported, ", "); {
	case w.Main == "" && w.Assets != "":
		return proposal(p.dir, file+" without main", "runtime: static\ncode: "+w.Assets)
	case path.Ext(w.Main) == ".py":
		return inputf("%s describes a Python Worker, which only Cloudflare runs; call your code from a handler(event, context), and set runtime: python", file)
	case w.Assets != "" && (private || !present):
		return inputf("%s: the assets (%s) must be a subfolder that exists, without the Worker's code or an .assetsignore; build or move them", file, w.Assets)
	case names != "" && p.m.Runtime == "":
		return inputf("%s uses %s, which only Cloudflare has; use Covey's tables, buckets, queues or schedules instead, "+
			"or set runtime: nodejs to run the Worker without them", file, names)
	case names != "":
		sayf(p.Output, "warning: the Worker runs without the %s of %s", names, file)
	}
	p.m.Runtime, p.because = manifest.NodeJS, file+" describes a Worker"
	p.source.worker = true
	if w.Main != "" {
		p.m.Handler = cmp.Or(p.m.Handler, strings.TrimSuffix(path.Clean(w.Main), path.Ext(w.Main))+".handler")
	}
	for name, value := range w.Env {
		p.m.DefaultEnv(name, value)
	}
	return nil
}

// refuseVercel refuses an api folder that is Vercel's, or that no other code could import.
func (p *project) refuseVercel(file string) error {
	named := p.find("vercel.json .vercel*") != "" || p.dependsOn("@vercel/node")
	alone := p.find("*.py *.go *.rb *.[jt]s *.[mc][jt]s src go.mod") == ""
	if p.npm.startScript() != "" || !named && !alone {
		return nil
	}
	return inputf("%s is a Vercel function, and Covey does not route to the files in api/; "+
		"mount them in one web server, such as Express or Flask, and set its command in %s", filepath.Join(p.dir, file), manifest.FileName)
}
