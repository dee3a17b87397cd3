package wrangler

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/cloudflare/workerd"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/project/manifest"
)

// maxForm bounds Wrangler's output. Cloudflare accepts 64 MB of code.
const maxForm = 256 << 20

// Input is what to translate.
type Input struct {
	// Function is the name of the function.
	Function string
	// Workers begins with the one that gets the requests.
	Workers []Worker
	// Waive names what the Workers may run without.
	Waive []string
	// List, if set, replaces [archive.List] for a folder of assets.
	List func(dir string, opts archive.Options) ([]archive.File, error)
	// EngineDate is the latest compatibility date that the cluster's engine knows.
	EngineDate string
}

// Worker is a Worker's file with its code.
type Worker struct {
	*Config
	// Form is the output of `wrangler deploy --dry-run --outfile`, or nil if the Worker only has assets.
	Form io.Reader
}

// Output is the translation.
type Output struct {
	// Files holds those of the package, by name.
	Files map[string]File
	// Implied holds the settings, triggers and sources, for [manifest.Manifest.Complete].
	Implied *manifest.Implied
	// Warnings names what differs from Cloudflare.
	Warnings []string
	// Plan has a line for each database, with the number of its migrations.
	Plan []string
	// Assets has the files that the Workers publish, by their folders.
	Assets map[string][]archive.File
}

// File has either its content, or the path to take that from.
type File struct {
	Content []byte
	Source  string
}

type translator struct {
	Input
	Output
	bundle workerd.Bundle
	// refused maps the name by which something is waived to the reason.
	refused map[string]string
	// hazards are those that leave nothing out if they are waived.
	hazards []manifest.Hazard
	// data describes each namespace, bucket, database and class.
	data []string
}

// Translate reads the Workers' assets and migrations. Its errors are mistakes of the user, and say what to do.
func Translate(in Input) (*Output, error) {
	t := &translator{Input: in, refused: map[string]string{}}
	t.Files = map[string]File{}
	if t.List == nil {
		t.List = func(dir string, opts archive.Options) ([]archive.File, error) {
			return archive.List(os.DirFS(dir), opts)
		}
	}
	t.Assets = map[string][]archive.File{}
	t.bundle.Triggers = map[string]string{}
	t.begin()
	for i, w := range in.Workers {
		if !dataName.MatchString(nameOf(w)) {
			return nil, fmt.Errorf("%s: %q cannot name a Worker; use letters, digits, '-' and '_'", w.File, nameOf(w))
		} else if slices.ContainsFunc(in.Workers[:i], func(other Worker) bool { return nameOf(other) == nameOf(w) }) {
			return nil, fmt.Errorf("%s: another Worker of the function also has the name %s", w.File, nameOf(w))
		} else if err := t.worker(w, i); err != nil {
			return nil, fmt.Errorf("%s: %w", w.File, err)
		}
	}
	if err := t.checkRefused(); err != nil {
		return nil, err
	}
	t.finish()
	for _, db := range t.bundle.Databases {
		t.Plan = append(t.Plan, describeMigrations(db))
	}
	text, err := json.MarshalIndent(t.bundle, "", "\t")
	t.Files[workerd.BundleFile] = File{Content: text}
	return &t.Output, err
}

func nameOf(w Worker) string { return cmp.Or(w.Get("name").Str, "worker") }

func (t *translator) warnf(format string, args ...any) {
	t.Warnings = append(t.Warnings, fmt.Sprintf(format, args...))
}

func (t *translator) checkRefused() error {
	var missing []manifest.Hazard
	for _, name := range slices.Sorted(maps.Keys(t.refused)) {
		missing = append(missing, manifest.Hazard{Name: name, Reason: "the Worker would run without " + name + ": " + t.refused[name]})
		t.warnf("the Worker runs without %s (%s)", name, t.refused[name])
	}
	return manifest.CheckWaived(t.Waive, append(missing, t.hazards...)...)
}

// worker adds the Worker with an index.
func (t *translator) worker(from Worker, index int) error {
	folder := fmt.Sprint("workers/", index)
	w := workerd.Worker{Name: nameOf(from), CompatibilityDate: from.Get("compatibility_date").Str}
	for _, flag := range from.Get("compatibility_flags").Array() {
		w.CompatibilityFlags = append(w.CompatibilityFlags, flag.Str)
	}
	if w.CompatibilityDate == "" {
		return fmt.Errorf("add a compatibility_date, such as %q", t.EngineDate)
	} else if w.CompatibilityDate > t.EngineDate {
		t.warnf("%s runs with the compatibility date %s, because the cluster's engine does not know %s", w.Name, t.EngineDate, w.CompatibilityDate)
		w.CompatibilityDate = t.EngineDate
	}
	for _, key := range []string{"access", "addresses", "connect", "containers", "site", "streaming_tail_consumers", "tail_consumers"} {
		if value := from.Get(key); len(value.Array()) > 0 && value.Raw != "{}" {
			t.refused[key] = "only Cloudflare has this feature"
		}
	}
	t.refuseUnknown(filepath.Base(from.File), from.Result, fileKeys)
	t.refuseUnknown("assets", from.Get("assets"), assetsKeys)
	if err := t.assets(from, &w, folder+"/assets"); err != nil {
		return err
	}
	if from.Form != nil {
		metadata, files, err := t.modules(from.Form, &w, folder)
		if err != nil {
			return err
		}
		w.Classes = t.classes(from, metadata)
		for _, b := range metadata.Get("bindings").Array() {
			if err := t.binding(from, &w, b, files); err != nil {
				return fmt.Errorf("%s: %w", b.Get("name"), err)
			}
		}
	}
	t.triggers(from, index == 0)
	t.bundle.Workers = append(t.bundle.Workers, w)
	return nil
}

// emailHandler matches the method in a bundle's usual forms. It only leads to a warning.
var emailHandler = regexp.MustCompile(`(?m)^  (async )?email(\(\w+, \w+.*\{|,?)$`)

// partsOf reads a form, whose first line has its boundary.
func partsOf(form []byte) *multipart.Reader {
	first, _, _ := strings.Cut(string(form[:min(len(form), 100)]), "\r\n")
	return multipart.NewReader(bytes.NewReader(form), strings.TrimPrefix(first, "--"))
}

// FoundModules returns the paths of the modules that Wrangler has put into a form by its rules, without bundling them.
// It stops at a damaged part, which [Translate] reports.
func (c *Config) FoundModules(form []byte) (paths []string) {
	if !c.Get("no_bundle").Bool() && !c.Get("find_additional_modules").Bool() {
		return nil
	}
	base := filepath.Dir(c.Path(c.Get("main").Str))
	if dir := c.Get("base_dir").Str; dir != "" {
		base = c.Path(dir)
	}
	for parts := partsOf(form); ; {
		part, err := parts.NextRawPart()
		if err != nil {
			return paths
		}
		if name := filepath.FromSlash(part.FormName()); part.FileName() != "" && filepath.IsLocal(name) {
			paths = append(paths, filepath.Join(base, name))
		}
	}
}

// modules reads a form. It returns its metadata, and the files of its parts.
func (t *translator) modules(form io.Reader, w *workerd.Worker, folder string) (metadata gjson.Result, files map[string]string, _ error) {
	text, err := io.ReadAll(io.LimitReader(form, maxForm))
	if err != nil {
		return metadata, nil, err
	}
	parts := partsOf(text)
	types := map[string]string{
		"application/javascript+module": "esModule", "application/javascript": "commonJsModule", "application/wasm": "wasm",
		"text/plain": "text", "application/octet-stream": "data", "application/json": "json",
	}
	files = map[string]string{}
	for {
		part, err := parts.NextRawPart()
		if err == io.EOF { // a wrapped one means that the form is cut off
			break
		} else if err != nil {
			return metadata, nil, fmt.Errorf("read Wrangler's output: %w", err)
		}
		content, err := io.ReadAll(part)
		name, contentType := part.FormName(), part.Header.Get("Content-Type")
		switch {
		case err != nil:
			return metadata, nil, fmt.Errorf("read Wrangler's output: %w", err)
		case name == "metadata" && !metadata.Exists():
			metadata = gjson.ParseBytes(content)
		case contentType == "application/source-map":
		case types[contentType] == "":
			return metadata, nil, fmt.Errorf("only Cloudflare runs the module %s, which has the type %s", name, contentType)
		default:
			files[name] = fmt.Sprintf("%s/modules/%d", folder, len(files))
			t.Files[files[name]] = File{Content: content}
			t.bundle.WaitsUntil = t.bundle.WaitsUntil || bytes.Contains(content, []byte("waitUntil"))
			w.Modules = append(w.Modules, workerd.Module{Name: path.Clean(name), Type: types[contentType], File: files[name]})
		}
	}
	main := cmp.Or(metadata.Get("main_module").Str, metadata.Get("body_part").Str)
	i := slices.IndexFunc(w.Modules, func(m workerd.Module) bool { return m.File == files[main] })
	if i < 0 {
		return metadata, nil, errors.New("the output of Wrangler has no main module")
	}
	w.Modules[0], w.Modules[i] = w.Modules[i], w.Modules[0]
	if metadata.Get("body_part").Exists() { // its other parts are bindings
		w.Modules = []workerd.Module{{Name: main, Type: workerd.Script, File: files[main]}}
	}
	if emailHandler.Match(t.Files[files[main]].Content) {
		t.warnf("if %s has an email handler, that never runs, because Covey receives no mail", w.Name)
	}
	return metadata, files, nil
}

// assets adds the files that Wrangler would upload, except those that Covey never packages.
func (t *translator) assets(from Worker, w *workerd.Worker, folder string) error {
	settings := from.Get("assets")
	if !settings.Get("directory").Exists() {
		return nil
	}
	dir := from.Path(settings.Get("directory").Str)
	if info, err := os.Lstat(dir); err != nil {
		return fmt.Errorf("the folder of its assets is missing: %w; build it, or set the command that does as build in %s", err, manifest.FileName)
	} else if !info.IsDir() {
		return fmt.Errorf("its assets would publish whatever %s leads to; name that folder itself", dir)
	}
	root := os.DirFS(dir)
	config := map[string]any{}
	for _, key := range []string{"html_handling", "not_found_handling", "base_path", "run_worker_first"} {
		if value := settings.Get(key); value.Exists() {
			config[key] = value.Value()
		}
	}
	var ignore string
	for key, name := range map[string]string{"headers": "_headers", "redirects": "_redirects", "": ".assetsignore"} {
		text, err := archive.ReadText(root, name)
		if err != nil {
			return err
		} else if key == "" {
			ignore = text
		} else if text != "" {
			config[key] = text
		}
	}
	own := []string{"/_headers", "/_redirects", "/.assetsignore", "/" + manifest.FileName}
	files, err := t.List(dir, archive.Options{Exclude: append(strings.Split(ignore, "\n"), own...)})
	if err != nil {
		return fmt.Errorf("its assets in %s: %w", dir, err)
	}
	for _, f := range files {
		source := filepath.Join(dir, f.Name)
		if info, err := os.Stat(source); err != nil || !info.Mode().IsRegular() {
			continue
		} else if f.Link != "" && !leadsToOneOf(files, dir, source) {
			return fmt.Errorf("its assets would publish a file that is none of them, through the link %s; remove that, or copy the file", f.Name)
		} else if source == from.Path(from.Get("main").Str) || source == filepath.Clean(from.File) || strings.HasPrefix(f.Name, "_worker.js") {
			return fmt.Errorf("its assets would publish %s; move them to a folder of their own, or list what is private in %s", f.Name, filepath.Join(dir, ".assetsignore"))
		}
		t.Files[folder+"/"+f.Name] = File{Source: source}
		t.Assets[dir] = append(t.Assets[dir], f)
	}
	t.Files[folder+"/.assetsignore"] = File{} // a package has no empty folders
	w.Assets = folder
	w.AssetsConfig, err = json.Marshal(config)
	return err
}

// leadsToOneOf reports whether a link ends at one of the sorted files of a folder.
func leadsToOneOf(files []archive.File, dir, link string) bool {
	dir, dirErr := filepath.EvalSymlinks(dir)
	end, endErr := filepath.EvalSymlinks(link)
	name, err := filepath.Rel(dir, end)
	_, found := slices.BinarySearchFunc(files, filepath.ToSlash(name), func(f archive.File, name string) int { return strings.Compare(f.Name, name) })
	return found && errors.Join(dirErr, endErr, err) == nil
}
