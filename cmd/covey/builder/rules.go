package builder

import (
	"github.com/covey-dev/covey/cmd/covey/manifest"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// rule says what a standard file means. Rules read a project's configuration, and never its source code.
type rule struct {
	// files holds patterns, of which one must match. The project must also have the dependency, if there is one.
	files, dependency string
	// runtime is the only one that the manifest may state. Any other turns the rule off.
	runtime string

	// A rule has one of the following. use completes the manifest, and decides by giving a reason.
	use func(p *project, file string) error
	// refuse says what the project is, and the way forward.
	refuse string
	// propose holds settings for the user to check and keep. MODULE stands for the file's module.
	propose string
	// needs is a package that the proposed command runs.
	needs string
}

// rules returns the table by which a folder is recognized. The first rule that decides wins. If
// none does, the names of the files choose a handler's runtime; see detect.
func rules() []rule {
	const (
		npm, python = "package.json", "main.py app.py"
		site        = "runtime: static\ncode: "
		server      = "runtime: http\ncommand: "
		google      = server + "functions-framework --target=NAME  # NAME is the entry point; triggers need format: google"
	)
	return []rule{
		{files: "wrangler.json wrangler.jsonc wrangler.toml", runtime: runtimeinfo.NodeJS, use: (*project).useWorker},
		{files: "host.json", refuse: "an Azure Functions project, and Covey has no Azure host; call your code from a " +
			"handler(event, context) and set runtime and handler, or set the command of a custom handler"},
		{files: "Procfile", runtime: runtimeinfo.HTTP, use: (*project).useProcfile},
		{files: ".", use: (*project).refuseTemplate}, // it may be in a folder above
		{files: "api/*.[jt]s api/*.mjs api/*.py api/*.go api/*.rb", use: (*project).refuseVercel},
		{files: npm, runtime: runtimeinfo.HTTP, use: (*project).useStartScript},
		{files: "*.runtimeconfig.json", runtime: runtimeinfo.HTTP, use: (*project).useASPNet},

		{files: npm, dependency: "@google-cloud/functions-framework", propose: google},
		{files: "main.py", dependency: "functions-framework", propose: google},
		{files: "*/wsgi.py", dependency: "whitenoise", propose: server + withShell(collectStatic+"gunicorn MODULE --threads 8"), needs: "gunicorn"},
		{files: "*/wsgi.py", dependency: "django", propose: server + "gunicorn MODULE --threads 8", needs: "gunicorn"},
		{files: python, dependency: "fastapi", propose: server + "uvicorn MODULE:app --port $PORT", needs: "uvicorn"},
		{files: python, dependency: "gunicorn", propose: server + "gunicorn MODULE:app --threads 8"},
		{files: python, dependency: "flask", propose: server + "flask --app MODULE run"},
		{files: npm, dependency: "nuxt", propose: server + "node .output/server/index.mjs"},
		{files: npm, dependency: "@sveltejs/kit", propose: server + "node build/index.js  # with @sveltejs/adapter-node"},
		{files: npm, dependency: "@astrojs/node", propose: server + "node dist/server/entry.mjs"},
		{files: npm, dependency: "@angular/ssr", propose: server + "node dist/NAME/server/server.mjs  # NAME is in angular.json"},
		{files: "server.js", propose: server + "node server.js"},
		{files: "angular.json", propose: site + "dist/NAME/browser  # NAME is in angular.json"},
		{files: npm, dependency: "react-scripts", propose: site + "build"},
		{files: "docusaurus.config.*", propose: site + "build"},
		{files: "gatsby-config.*", propose: site + "public"},
		{files: npm, dependency: "@11ty/eleventy", propose: site + "_site"},
		{files: "astro.config.* vue.config.*", propose: site + "dist"},
		{files: "index.html", dependency: "vite", propose: site + "dist"},
	}
}

// proposal is the error for a project whose files only suggest how it runs.
func proposal(dir, evidence, settings string) error {
	return unsureError{inputf("%s has %s, but does not say how to run it. Check these settings, add them to its %s, and deploy again:\n\n%s",
		dir, evidence, manifest.FileName, settings)}
}
