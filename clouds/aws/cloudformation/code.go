package cloudformation

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/shellword"
)

// Folders of the project that the file refers to.
const (
	// Folder gets all that the import writes, and the output of its build commands. No other package includes it.
	Folder       = ".covey/import"
	inlineFolder = Folder + "/code"
	buildFolder  = Folder + "/build"
	layerFolder  = "aws-layers"
)

// retired matches Lambda's runtimes that are too old for Covey's clients, so that no cluster can install them.
var retired = regexp.MustCompile(`^(python(2\.7|3\.[678])|nodejs1[0246])$`)

// code says where a function's code is, how it is built, and what runs it.
func (t *translator) code(f *function) {
	r := f.resource
	p := f.resource.properties
	if p.get("PackageType").text() == "Image" {
		t.image(f)
		return
	}
	runtime := p.get("Runtime").text()
	handler := p.get("Handler").text()
	base := strings.TrimSuffix(strings.TrimSuffix(runtime, ".al2"), ".x")
	if retired.MatchString(base) {
		t.note(Differs, p.get("Runtime"), "Covey needs Python 3.9 or Node.js 18 at least, and runs a newer version than %s; to choose it, set base", runtime)
	} else if language.Check(base) == nil {
		f.settings.set("base", base)
	} else if native := runtime == "go1.x" || strings.HasPrefix(runtime, "provided"); !native && runtime != "" {
		t.note(Differs, p.get("Runtime"), "Covey does not know %s, and chooses the language by the files; to choose a version, set base", runtime)
	}
	if inline := cmp.Or(p.get("InlineCode"), p.get("Code", "ZipFile")); inline != nil {
		p.get("CodeUri").dismiss() // from the Globals
		f.settings.set("code", t.inline(f, inline, runtime, handler))
		f.settings.set("handler", handler)
		return
	}
	code, built := t.location(r, cmp.Or(p.get("CodeUri"), p.get("Code")))
	if code == "" {
		return
	}
	if !built {
		code, handler = t.build(f, code, runtime, handler)
	}
	f.settings.set("code", code)
	f.settings.set("noInstall", built && path.Ext(code) != ".zip")
	f.settings.set("handler", handler)
}

// location returns the path of a function's or a layer's files, and whether a tool has built them. It returns "" after a refusal.
func (t *translator) location(r *resource, n *node) (local string, built bool) {
	tmpl := r.template
	name := "."
	key := cmp.Or(n.child("S3Key"), n.child("Key"))
	switch asset := r.metadata("aws:asset:path"); {
	case asset != nil && !n.isScalar(): // CDK
		name = asset.text()
		built = true
	case key != nil && t.exists(path.Dir(tmpl.file), path.Base(key.peek())): // the Serverless Framework
		name = path.Base(key.peek())
		built = true
	case key != nil && tmpl.artifact(path.Base(key.peek())) != "":
		name = tmpl.artifact(path.Base(key.peek()))
		built = true
	case key != nil:
		t.refuse(n, "the code is in S3, not on this machine; import the template that the build has written, "+
			"or put %s beside this one", path.Base(key.peek()))
		return "", false
	case n != nil:
		name = n.text()
		built = t.exists(path.Dir(tmpl.file), "../build.toml") || strings.Contains("/"+tmpl.file, "/.aws-sam/")
	}
	if n.is(mapForm) {
		t.settle(n, shape{ignored: "S3Bucket|S3Key|S3ObjectVersion|Bucket|Key|Version"})
	}
	at := cmp.Or(n, r.raw)
	local, ok := tmpl.localPath(at, name)
	if ok && !t.exists(local) {
		t.note(Supply, at, "%s does not exist; build it before you deploy", local)
	}
	return local, built
}

// artifact returns the path, from the template's folder, of a zip that the project has built for the Serverless Framework, or "".
func (tmpl *template) artifact(file string) string {
	if tmpl.artifacts == nil {
		tmpl.artifacts = map[string]string{}
		type packaged struct{ Package struct{ Artifact string } }
		var state struct {
			Service struct {
				packaged
				Functions, Layers map[string]packaged
			}
		}
		// Without a valid file, the caller reports that the code is missing.
		text, _ := readLimited(tmpl.t.Project, path.Join(path.Dir(tmpl.file), "serverless-state.json"))
		_ = json.Unmarshal(text, &state)
		service := state.Service
		for _, each := range slices.Concat([]packaged{service.packaged}, slices.Collect(maps.Values(service.Functions)), slices.Collect(maps.Values(service.Layers))) {
			name := each.Package.Artifact
			if other, known := tmpl.artifacts[path.Base(name)]; known && other != path.Join("..", name) {
				tmpl.artifacts[path.Base(name)] = "" // its key in S3 does not say which it is
			} else if fs.ValidPath(path.Clean(name)) {
				tmpl.artifacts[path.Base(name)] = path.Join("..", name)
			}
		}
	}
	return tmpl.artifacts[file]
}

// build does for source code what `sam build` would. Covey itself installs dependencies, and compiles Go, Rust and TypeScript.
func (t *translator) build(f *function, dir, runtime, handler string) (code, newHandler string) {
	r := f.resource
	out := path.Join(buildFolder, f.name)
	projects, _ := fs.Glob(t.Project, path.Join(dir, "*.[cf]sproj")) // an odd name matches nothing
	switch method := r.metadata("BuildMethod").text(); {
	case method == "makefile":
		f.settings.set("build", makeCommand(r, dir, out))
		return out, handler
	case method == "esbuild":
		return dir, t.entryPoint(r, dir, handler)
	case strings.HasPrefix(runtime, "java") && t.exists(dir, "pom.xml"):
		const goals = "compile dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=target/classes/lib"
		f.settings.set("build", fmt.Sprintf("mvn -q -f %s %s", shellword.Quote(dir), goals))
		return path.Join(dir, "target/classes"), handler
	case strings.HasPrefix(runtime, "java") && (t.exists(dir, "build.gradle") || t.exists(dir, "build.gradle.kts")):
		t.note(Refused, r.raw, "Covey does not run Gradle; run `sam build`, and import .aws-sam/build/template.yaml")
	case strings.HasPrefix(runtime, "dotnet") && len(projects) > 0:
		code = path.Join(dir, "bin/publish")
		f.settings.set("build", fmt.Sprintf("dotnet publish %s -o %s", shellword.Quote(dir), shellword.Quote(code)))
		return code, handler
	case strings.HasPrefix(runtime, "provided"), runtime == "go1.x" && !t.exists(dir, handler):
		if t.exists(dir, "go.mod") || t.exists(dir, "main.go") || t.exists(dir, "Cargo.toml") {
			return dir, "" // the program is built as bootstrap
		}
	}
	return dir, handler
}

// makeCommand runs a resource's target as `sam build` does.
func makeCommand(r *resource, dir, out string) string {
	return fmt.Sprintf(`mkdir -p %[1]s && ARTIFACTS_DIR="$PWD"/%[1]s make -C %s %s`, out, shellword.Quote(dir), shellword.Quote("build-"+r.id))
}

// entryPoint returns the handler within the source code. esbuild would have put its file at the top.
func (t *translator) entryPoint(r *resource, dir, handler string) string {
	stem := strings.TrimSuffix(handler, path.Ext(handler))
	for _, entry := range r.metadata("BuildProperties", "EntryPoints").texts() {
		file := strings.TrimSuffix(path.Clean(entry), path.Ext(entry))
		if path.Base(file) == path.Base(stem) && t.exists(dir, entry) {
			return file + path.Ext(handler)
		}
	}
	return handler
}

// inline returns the folder for code that is in the template. Its name depends on the code, so it holds no older files.
func (t *translator) inline(f *function, n *node, runtime, handler string) string {
	text := n.text()
	extension := ".js"
	if strings.HasPrefix(runtime, "python") {
		extension = ".py"
	}
	module := "index"
	if stem := strings.TrimSuffix(handler, path.Ext(handler)); stem != "" && !notInName.MatchString(stem) {
		module = stem
	}
	return t.addCode(f.name, module+extension, text)
}

// addCode has the import write a function's only file, and returns its folder.
func (t *translator) addCode(function, file, text string) string {
	dir := fmt.Sprintf("%s/%s-%.4x", inlineFolder, function, sha256.Sum256([]byte(text)))
	t.Code[path.Join(dir, file)] = text
	return dir
}

func (t *translator) image(f *function) {
	r := f.resource
	p := f.resource.properties
	t.settle(p, shape{ignored: "Runtime Handler CodeUri"}) // from the Globals
	reference := cmp.Or(p.get("ImageUri"), p.get("Code", "ImageUri"))
	if context := cmp.Or(r.metadata("DockerContext"), r.metadata("aws:asset:path")); context != nil {
		reference.dismiss()
		t.buildImage(f, context)
	} else if name := reference.text(); path.IsAbs(name) || strings.HasPrefix(name, ".") { // an archive
		if local, ok := r.template.localPath(reference, name); ok {
			f.settings.set("image", "./"+local)
		}
	} else if name != "" {
		f.settings.set("image", name)
	} else if reference == nil {
		t.note(Refused, r.raw, "names no image; add ImageUri, or DockerContext to its Metadata")
	}
	for _, key := range [][2]string{{"EntryPoint", "entrypoint"}, {"Command", "handler"}} { // the handler replaces an image's CMD
		var words []string
		for _, word := range p.get("ImageConfig", key[0]).texts() {
			words = append(words, shellword.Quote(word))
		}
		f.settings.set(key[1], strings.Join(words, " "))
	}
}

func (t *translator) buildImage(f *function, context *node) {
	r := f.resource
	dir, ok := r.template.localPath(context, context.text())
	if !ok {
		return
	}
	file := cmp.Or(r.metadata("Dockerfile").text(), r.metadata("aws:asset:dockerfile-path").text(), "Dockerfile")
	if _, ok := r.template.localPath(context, path.Join(context.text(), file)); !ok {
		return
	}
	tag := strings.ToLower(t.App + "/" + f.name)
	archive := path.Join(buildFolder, f.name+".tar")
	command := fmt.Sprintf("docker build -t %s -f %s", tag, shellword.Quote(path.Join(dir, file)))
	for _, argument := range cmp.Or(r.metadata("DockerBuildArgs"), r.metadata("aws:asset:docker-build-args")).entries() {
		command += " --build-arg " + shellword.Quote(argument.key+"="+argument.text())
	}
	if stage := cmp.Or(r.metadata("DockerBuildTarget"), r.metadata("aws:asset:docker-build-target")).text(); stage != "" {
		command += " --target " + shellword.Quote(stage)
	}
	f.settings.set("build", fmt.Sprintf("%s %s && mkdir -p %s && docker save -o %s %s", command, shellword.Quote(dir), buildFolder, archive, tag))
	f.settings.set("image", "./"+archive)
}

// layer is a layer whose files are in the project.
type layer struct {
	path string
	// build is the command that writes path, or "".
	build string
	// loose means that its Python modules are at its top, from where `sam build` would move them to python/.
	loose bool
}

func (t *translator) layer(r *resource) {
	local, built := t.location(r, cmp.Or(r.properties.get("ContentUri"), r.properties.get("Content")))
	r.layer = &layer{path: local}
	t.importedLayers = append(t.importedLayers, r)
	switch method := r.metadata("BuildMethod").text(); {
	case built || method == "" || local == "":
	case method == "makefile":
		r.layer.path = path.Join(buildFolder, t.claim(r.raw, "function", r.derivedName(), ""))
		r.layer.build = makeCommand(r, local, r.layer.path)
	case strings.HasPrefix(method, "python"):
		modules, _ := fs.Glob(t.Project, path.Join(local, "*.py"))    // an odd name matches nothing
		packages, _ := fs.Glob(t.Project, path.Join(local, "*/*.py")) // the same
		r.layer.loose = len(modules)+len(packages) > 0
	case strings.HasPrefix(method, "nodejs"):
		if scripts, _ := fs.Glob(t.Project, path.Join(local, "*.*js")); len(scripts) > 0 {
			t.note(Differs, r.raw, "its own files are in /opt, not in /opt/nodejs; if a handler loads them, run `sam build` and import its template")
		}
	default:
		t.note(Refused, r.raw, "Covey cannot build a layer with %s; run `sam build`, and import .aws-sam/build/template.yaml", method)
	}
}

var (
	layerARN = regexp.MustCompile(`^arn:[^:]*:lambda:[^:]*:[^:]*:layer:([\w-]+):(\d+)$`)
	// monitoringLayer matches AWS's extensions that a handler never notices.
	monitoringLayer = regexp.MustCompile(`:layer:LambdaInsightsExtension`)
	secretsLayer    = regexp.MustCompile(`:layer:AWS-Parameters-and-Secrets-Lambda-Extension|/aws/service/aws-parameters-and-secrets-lambda-extension/`)
)

func (t *translator) layers(f *function) {
	var paths []string
	for _, n := range f.resource.properties.get("Layers").list() {
		if r := t.layerOf(f, n); r != nil {
			paths = append(paths, r.layer.path)
			if own, _ := f.settings.get("build").(string); r.layer.build != "" {
				f.settings.set("build", strings.TrimSuffix(r.layer.build+" && "+own, " && "))
			}
			if r.layer.loose && f.env.get("PYTHONPATH") == nil {
				f.env.set("PYTHONPATH", "/opt")
			}
		} else if secretsLayer.MatchString(t.describeHoles(n.peek())) {
			n.dismiss()
			f.enableSecretsExtension()
		} else if monitoringLayer.MatchString(n.peek()) {
			t.leaveOut(n, "Covey runs no extensions; use its own metrics")
		} else {
			paths = append(paths, t.foreignLayer(n))
		}
	}
	f.settings.set("layers", paths)
}

// enableSecretsExtension sets the variable for which a node serves AWS's Parameters and Secrets extension.
func (f *function) enableSecretsExtension() {
	const name, defaultPort = "PARAMETERS_SECRETS_EXTENSION_HTTP_PORT", "2773"
	if f.env.get(name) == nil {
		f.env.set(name, defaultPort)
	}
}

// layerOf returns the imported layer that n refers to, or nil. Another template names it by its ARN, or by its logical ID in a parameter.
func (t *translator) layerOf(f *function, n *node) *resource {
	if r := n.referent(); r != nil && r.layer != nil {
		return r
	}
	matches := func(r *resource) bool { return r.id == n.peek() }
	arn := layerARN.FindStringSubmatch(n.peek())
	if arn != nil {
		matches = func(r *resource) bool { return r.properties.child("LayerName").peek() == arn[1] }
	}
	var found []*resource
	for _, r := range t.importedLayers {
		// A template refers to its own layers directly, so an ARN in it means a foreign one.
		if t.spend(nodeCost) && r.template != f.resource.template && matches(r) {
			found = append(found, r)
		}
	}
	if len(found) != 1 {
		return nil
	}
	if arn != nil {
		t.note(Differs, n, "stands for the layer %s of %s, whatever its account and version; check that it is the same", found[0].id, found[0].raw.file)
	}
	return found[0]
}

// foreignLayer returns the path at which the user must put a layer that is only on AWS.
func (t *translator) foreignLayer(n *node) string {
	reference := t.describeHoles(n.symbolic())
	name := strings.Trim(notInName.ReplaceAllString(reference, "-"), "-.")
	if match := layerARN.FindStringSubmatch(reference); match != nil {
		name = match[1] + "-" + match[2]
	}
	local := path.Join(layerFolder, name)
	if t.exists(local) {
		return local
	}
	if !t.exists(local + ".zip") {
		t.note(Supply, n, "import the layer's template too, and name the layer by its logical ID; or save the layer as %s.zip, from the URL that `aws lambda get-layer-version-by-arn --arn %s` prints; "+
			"or make the folder %[1]s with a requirements.txt or package.json, in its place", local, reference)
	}
	if strings.Contains(name, "Extension") {
		t.note(Fails, n, "Covey runs no extensions; change a handler that calls this one to use AWS's SDK")
	}
	return local + ".zip"
}
