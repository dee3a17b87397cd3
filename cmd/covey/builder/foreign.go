package builder

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/covey-dev/covey/cmd/covey/manifest"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file applies the configuration of other platforms.

// refuseTemplate names the commands that deploy a project for AWS. Deploying only its code would lose the rest in silence.
func (p *project) refuseTemplate(string) error {
	if p.m.Runtime != "" || p.m.Handler != "" {
		return nil
	}
	for root := range ancestors(p.dir) {
		file, commands := awsProject(root)
		if file == "" {
			continue
		}
		// A folder below is part of it only if the file names the folder.
		below, _ := filepath.Rel(root, p.dir) // both are absolute
		text, _ := readText(root, file)       // it may be another user's
		named := regexp.MustCompile(`CodeUri\W+` + regexp.QuoteMeta(below) + `/?["']?([\s,}]|$)`)
		if root == p.dir || named.MatchString(text) {
			return inputf("%s describes an application for AWS; in %s, run %s, and then `covey deploy`. To deploy only this code, set runtime and handler",
				file, root, commands)
		}
	}
	return nil
}

// awsProject returns a folder's file for SAM, CloudFormation, the Serverless Framework or CDK, and the commands that import it.
func awsProject(dir string) (file, commands string) {
	for _, tool := range []struct{ files, evidence, commands string }{
		{"template.yaml template.yml template.json", "AWS::", "`covey import`"}, // other tools have a template.yaml too
		{"serverless.yml serverless.yaml serverless.ts", "aws", "`serverless package`, `covey import`"},
		{"cdk.json", "app", "`cdk synth`, `covey import`"},
	} {
		for file := range strings.FieldsSeq(tool.files) {
			if text, _ := readText(dir, file); strings.Contains(text, tool.evidence) { // an unreadable file describes nothing
				return file, tool.commands
			}
		}
	}
	return "", ""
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
		return propose(p.dir, file+" without main", staticSite("the Worker has no code"),
			wire.ProposedSetting{Name: "code", Value: w.Assets, Reason: "these are its assets"})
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
	p.m.Runtime = runtimeinfo.NodeJS
	p.because = file + " describes a Worker"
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
	return unsureError{inputf("%s is a Vercel function, and Covey does not route to the files in api/; "+
		"mount them in one web server, such as Express or Flask, and set its command in %s", filepath.Join(p.dir, file), manifest.FileName)}
}
