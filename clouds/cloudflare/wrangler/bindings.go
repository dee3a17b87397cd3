package wrangler

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/cloudflare/workerd"
	"github.com/covey-dev/covey/project/manifest"
)

// dataName matches the names of namespaces, buckets and databases. They become parts of keys.
var dataName = regexp.MustCompile(`^[\w<][^/\\,]{0,127}$`)

// binding adds an entry of the metadata's bindings. files holds those of the form's parts.
func (t *translator) binding(from Worker, w *workerd.Worker, entry gjson.Result, files map[string]string) error {
	kind := entry.Get("type").Str
	b := workerd.Binding{Name: entry.Get("name").Str}
	// The metadata lacks the names of databases, and the type of what Cloudflare would create.
	var declared gjson.Result
	for list, its := range map[string]string{"kv_namespaces": "kv_namespace", "r2_buckets": "r2_bucket", "d1_databases": "d1"} {
		for _, each := range from.Get(list).Array() {
			if each.Get("binding").Str == b.Name {
				declared = each
				kind = its
			}
		}
	}
	unnamed := w.Name + "-" + b.Name // each environment has its own, as on Cloudflare
	switch kind {
	case "plain_text":
		b.Kind = workerd.Text
		b.Value = entry.Get("text").Str
	case "json":
		b.Kind = workerd.JSON
		b.Value = entry.Get("json").Raw
	case "inherit", "hyperdrive":
		b.Kind = map[string]workerd.Kind{"inherit": workerd.Secret, "hyperdrive": workerd.Hyperdrive}[kind]
		t.Implied.Secrets = append(t.Implied.Secrets, b.Name)
	case "text_blob", "data_blob", "wasm_module":
		b.Kind = workerd.File
		b.Value = files[entry.Get("part").Str]
		b.Detail = map[string]string{"text_blob": "text", "data_blob": "data", "wasm_module": "wasmModule"}[kind]
	case "assets":
		b.Kind = workerd.Assets
	case "version_metadata":
		b.Kind = workerd.Version
	case "send_email":
		b.Kind = workerd.Email
		t.warnf("each call of %s.send() will fail, because Covey sends no mail", b.Name)
	case "ratelimit":
		t.rateLimit(w, b.Name, entry)
		return nil
	case "kv_namespace":
		return t.store(w, b.Name, workerd.KV, cmp.Or(idOf(from, "kv_namespaces", declared, "id"), unnamed))
	case "r2_bucket":
		return t.store(w, b.Name, workerd.R2, cmp.Or(realName(declared.Get("bucket_name").Str), unnamed))
	case "d1":
		name := cmp.Or(realName(declared.Get("database_name").Str), idOf(from, "d1_databases", declared, "database_id"), unnamed)
		if err := t.store(w, b.Name, workerd.D1, name); err != nil {
			return err
		}
		return t.database(from, name, declared)
	case "queue":
		b.Kind = workerd.Queue
		b.Value = cmp.Or(entry.Get("queue_name").Str, b.Name)
		b.Detail = entry.Get("delivery_delay").String()
		t.Implied.Sources["queue/"+b.Value] = manifest.Source{}
		t.permit("queue/" + b.Value + ": send")
	case "durable_object_namespace":
		b.Kind = workerd.Object
		b.Value = cmp.Or(entry.Get("script_name").Str, w.Name)
		b.Detail = entry.Get("class_name").Str
	case "service":
		b.Kind = workerd.Service
		b.Value = entry.Get("service").Str
		b.Detail = entry.Get("entrypoint").Str
		b.Props = json.RawMessage(entry.Get("props").Raw)
	default:
		t.refused[b.Name] = "Covey has no binding of the type " + kind
		return nil
	}
	toWorker := b.Kind == workerd.Object || b.Kind == workerd.Service
	if toWorker && !slices.ContainsFunc(t.Workers, func(other Worker) bool { return nameOf(other) == b.Value }) {
		t.refused[b.Name] = fmt.Sprintf("it leads to the Worker %s; to deploy that with this one, list its Wrangler file under workers in %s", b.Value, manifest.FileName)
		return nil
	}
	w.Bindings = append(w.Bindings, b)
	return nil
}

// rateLimit adds a binding to the engine's counters, which a Worker calls by RPC.
func (t *translator) rateLimit(w *workerd.Worker, binding string, entry gjson.Result) {
	const rpcDate = "2024-04-03"
	byDate := w.CompatibilityDate >= rpcDate && !slices.Contains(w.CompatibilityFlags, "no_rpc")
	if !byDate && !slices.Contains(w.CompatibilityFlags, "rpc") {
		t.refused[binding] = fmt.Sprintf("a rate limit needs the compatibility date %s, or the compatibility flag rpc", rpcDate)
		return
	}
	settings, _ := json.Marshal(map[string]any{ // these types always encode
		"namespace": entry.Get("namespace_id").String(), "limit": entry.Get("simple.limit").Int(), "period": entry.Get("simple.period").Int(),
	})
	w.Bindings = append(w.Bindings, workerd.Binding{Name: binding, Kind: workerd.RateLimit, Value: string(settings)})
	t.hazards = append(t.hazards, manifest.Hazard{Name: "ratelimit:" + binding, Reason: fmt.Sprintf(
		"each instance would count the rate limit %s separately, so more instances admit more calls; maxInstances bounds their number", binding)})
}

// Templates leave blanks such as <your-id> or ${KV_ID} for their users to fill in. An ID can also be a word such as CHANGEME.
var (
	blankName = regexp.MustCompile(`(?i)[<>{}\[\]$%\s]|\.\.\.|^your[-_]`)
	blankID   = regexp.MustCompile(`(?i)(^|[_-])(your|placeholder|dummy)|^(replace|change|insert)[_-]?(me|this|with|id|here|$)|^(todo|tbd|[x0*_-]+)$`)
	realID    = regexp.MustCompile(`^[0-9a-f-]{32,36}$`)
)

// realName returns "" for a placeholder. Otherwise all bindings that still have it would share their data.
func realName(name string) string {
	if blankName.MatchString(name) {
		return ""
	}
	return name
}

// idOf returns the ID in an entry of a list of bindings, or "" for a placeholder. Any text is one if Cloudflare
// could not have issued it, and another entry has it too.
func idOf(from Worker, list string, entry gjson.Result, key string) string {
	id := realName(entry.Get(key).Str)
	repeated := slices.ContainsFunc(from.Get(list).Array(), func(other gjson.Result) bool {
		return other.Get(key).Str == id && other.Get("binding").Str != entry.Get("binding").Str
	})
	if blankID.MatchString(id) || repeated && !realID.MatchString(id) {
		return ""
	}
	return id
}

// store adds a binding to data.
func (t *translator) store(w *workerd.Worker, binding string, kind workerd.Kind, name string) error {
	if !dataName.MatchString(name) {
		return fmt.Errorf("%q cannot name data; use letters, digits, '-' and '_'", name)
	}
	w.Bindings = append(w.Bindings, workerd.Binding{Name: binding, Kind: kind, Value: name})
	t.data = append(t.data, map[workerd.Kind]string{workerd.KV: "KV namespace ", workerd.R2: "R2 bucket ", workerd.D1: "D1 database "}[kind]+name)
	if kind != workerd.R2 { // its objects belong to no instance
		t.Implied.SingleVersion = true
	}
	return nil
}

// database adds one of D1 with its migrations, in Wrangler's order. Of several bindings, the first with migrations has them.
func (t *translator) database(from Worker, name string, declared gjson.Result) error {
	i := slices.IndexFunc(t.bundle.Databases, func(db workerd.Database) bool { return db.Name == name })
	if i < 0 {
		i = len(t.bundle.Databases)
		t.bundle.Databases = append(t.bundle.Databases, workerd.Database{Name: name})
	}
	db := &t.bundle.Databases[i]
	db.Bindings = append(db.Bindings, declared.Get("binding").Str)
	if db.Migrations != nil {
		return nil
	}
	if from.Source != nil { // Wrangler migrates by the project's own file, and some builds copy its paths unchanged
		own := from.Source.Get("d1_databases").Array()
		if at := slices.IndexFunc(own, func(e gjson.Result) bool { return e.Get("binding").Str == declared.Get("binding").Str }); at >= 0 {
			declared = own[at]
			from.Config = from.Source
		} else if !declared.Get("migrations_dir").Exists() { // the build's settings have added the binding
			from.Config = from.Source
		}
	}
	db.Table = cmp.Or(declared.Get("migrations_table").Str, "d1_migrations")
	folder := path.Clean(cmp.Or(declared.Get("migrations_dir").Str, "migrations"))
	if _, err := os.Stat(from.Path(folder)); err != nil && declared.Get("migrations_dir").Exists() {
		return fmt.Errorf("the folder of its migrations is missing: %w", err)
	}
	pattern := "*.sql"
	if stated := declared.Get("migrations_pattern").Str; stated != "" {
		pattern = strings.TrimPrefix(path.Clean(stated), folder+"/")
	}
	names, err := doublestar.Glob(os.DirFS(from.Path(folder)), pattern, doublestar.WithFilesOnly())
	number := func(name string) int {
		n, _ := strconv.Atoi(name[:len(name)-len(strings.TrimLeft(name, "0123456789"))]) // without one, the name decides
		return n
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(number(a), number(b)), strings.Compare(a, b)) })
	for _, name := range names {
		file := fmt.Sprintf("migrations/%d/%s", i, name)
		t.Files[file] = File{Source: filepath.Join(from.Path(folder), name)}
		db.Migrations = append(db.Migrations, workerd.Migration{Name: name, File: file})
	}
	return err
}

func describeMigrations(db workerd.Database) string {
	switch n := len(db.Migrations); n {
	case 0:
		return fmt.Sprintf("D1 database %s: no migrations", db.Name)
	case 1:
		return fmt.Sprintf("D1 database %s: 1 migration, %s", db.Name, db.Migrations[0].Name)
	default:
		return fmt.Sprintf("D1 database %s: %d migrations, up to %s", db.Name, n, db.Migrations[n-1].Name)
	}
}

// classes follows the history of a Worker's Durable Objects, so that each has the key of its first name.
func (t *translator) classes(from Worker, metadata gjson.Result) []workerd.Class {
	classes := map[string]workerd.Class{}
	created := map[string]int{}
	create := func(name string, sql bool) {
		key := nameOf(from) + "." + name
		if created[name]++; created[name] > 1 { // it starts empty again
			key += fmt.Sprint("-", created[name])
		}
		classes[name] = workerd.Class{Key: key, SQL: sql}
	}
	rename := func(old, name string) {
		if _, known := classes[old]; !known {
			create(old, true)
		}
		classes[name] = classes[old]
		delete(classes, old)
	}
	for _, step := range from.Get("migrations").Array() {
		for _, name := range step.Get("deleted_classes").Array() {
			delete(classes, name.Str)
		}
		for _, r := range step.Get("renamed_classes").Array() {
			rename(r.Get("from").Str, r.Get("to").Str)
		}
		for _, name := range step.Get("new_classes").Array() {
			create(name.Str, false)
		}
		for _, name := range append(step.Get("new_sqlite_classes").Array(), step.Get("transferred_classes.#.to").Array()...) {
			create(name.Str, true)
		}
	}
	exports := from.Get("exports").Map()
	for _, name := range slices.Sorted(maps.Keys(exports)) {
		if to := exports[name].Get("renamed_to").Str; to != "" {
			rename(name, to)
		}
	}
	for name, export := range exports {
		if _, known := classes[name]; !known && export.Get("storage").Exists() {
			create(name, true)
		}
		if storage := export.Get("storage"); storage.Exists() {
			classes[name] = workerd.Class{Key: classes[name].Key, SQL: storage.Str == "sqlite"}
		} else if export.Get("type").Str == "workflow" {
			t.refused[name] = "Covey has no Workflows"
		}
	}
	for _, b := range metadata.Get(`bindings.#(type=="durable_object_namespace")#`).Array() {
		own := cmp.Or(b.Get("script_name").Str, nameOf(from)) == nameOf(from)
		if _, known := classes[b.Get("class_name").Str]; own && !known {
			create(b.Get("class_name").Str, true)
		}
	}
	var all []workerd.Class
	for _, name := range slices.Sorted(maps.Keys(classes)) {
		all = append(all, workerd.Class{Name: name, Key: classes[name].Key, SQL: classes[name].SQL})
		t.data = append(t.data, "Durable Objects "+classes[name].Key)
		t.Implied.SingleVersion = true
	}
	return all
}
